//! Tests of exactly-once requests (09 §19.4 O).

mod faults;
mod kept;
mod limits;
mod logins;
mod modes;
mod puppet;
