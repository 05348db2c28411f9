//! Scenes with services that are slow, fail or diverge.

#[cfg(test)]
mod asking_services;
mod callbacks;
mod floods;
#[cfg(test)]
mod history;
mod odd_service;
#[cfg(test)]
mod several_services;
mod stopped_services;
mod timer_workload;
