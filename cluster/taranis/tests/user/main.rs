//! What a user does who depends on this crate alone.

mod clients;
mod programs;
mod released_paths;
mod services;
