//! Scenes in which members are added, removed, moved or replaced.

mod founding;
mod learners;
mod lost_members;
mod member_changes;
mod moved_member;
mod rejoining;
mod roster_clients;
mod twins;
mod wrong_disks;

use super::*;
use taranis_cluster::consensus::roster::Entry;
