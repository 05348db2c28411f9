//! The facilities that request handlers have in common.

use taranis_runtime::{clock::Now, composite};
use taranis_transport::client::Aeron;

use super::{health::Health, sessions::Sessions, store::CatalogStore};
use crate::{context::Context, settings::ArchiveSettings};

composite! {
    /// The settings, and the components that nearly every request needs: it reads or edits the
    /// catalog, sends a response, and may report an error. None of them depends on another component.
    pub(crate) struct Services {
        data {
            pub(super) context: Context,
            pub(super) settings: ArchiveSettings,
            pub(super) archive_id: i64,
            /// Whether another component of the process repairs damaged recordings.
            pub(super) has_repairer: bool,
            pub(super) aeron: Aeron,
            /// The time at the start of this duty cycle.
            pub(super) now: Now,
        }
        pub(super) store: CatalogStore,
        pub(super) sessions: Sessions,
        pub(super) health: Health,
    }
}
