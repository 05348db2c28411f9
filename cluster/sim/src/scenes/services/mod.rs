//! Scenes with services that are slow, fail or diverge.

mod asking_services;
mod callbacks;
mod catching_up;
mod disagreement;
mod floods;
mod history;
mod odd_service;
mod several_services;
mod slow_services;
mod stopped_services;
mod timer_workload;
mod unchecked;

use std::iter;

use super::*;
