//! The conductor's state for publications, subscriptions and images.

mod add_image;
pub(super) mod image_requests;
pub(super) mod images;
pub(super) mod ipc;
mod links;
pub(super) mod network;
pub(super) mod pending_publications;
pub(crate) mod prefaults;
pub(super) mod publication_counters;
mod publication_log;
pub(super) mod publication_setup;
pub(super) mod responses;
pub(super) mod sources;
mod subscribers;
pub(super) mod subscriptions;
mod table;
pub(crate) mod visits;
