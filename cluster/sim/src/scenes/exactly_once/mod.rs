//! Tests of exactly-once requests (09 §19.4 O).

mod faults;
mod kept;
mod limits;
mod logins;
mod modes;
mod other_clusters;
mod puppet;

use taranis_transport::counters::type_id::COMMIT_POSITION;

use self::puppet::{Puppet, context, stage, started};
use super::*;
