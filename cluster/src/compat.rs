//! The former names of released items, which keep older programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use taranis_runtime::wakers::Wakers;

use crate::{
    election::Common,
    node::{Credentials, NodeBuilder, Running},
    recording_log::RecordingLog,
    service::NotSent,
    term_history::TermHistory,
};

pub(crate) mod root {

    #[doc(hidden)]
    #[deprecated(note = "use `term_history`")]
    pub mod term_ladder {
        pub use crate::term_history::*;
        #[doc(hidden)]
        #[deprecated(note = "use `TermHistory`")]
        pub type Ladder = TermHistory;
        #[doc(hidden)]
        #[deprecated(note = "use `TermHistoryWritten`")]
        pub type LadderWritten = TermHistoryWritten;
    }

    #[doc(hidden)]
    #[deprecated(note = "use `model_test`")]
    pub mod walk {
        pub use crate::model_test::*;
    }
}

pub(crate) mod command_line {
    #[doc(hidden)]
    pub use crate::command_line::CliOutput as Voice;
}

pub(crate) mod election {
    #[doc(hidden)]
    pub use crate::election::UnsentMessage as Draft;
    #[doc(hidden)]
    #[deprecated(note = "use `StepInputs`")]
    pub type Facts<'a> = crate::election::StepInputs<'a>;
}

pub(crate) mod evidence {
    #[doc(hidden)]
    #[deprecated(note = "use `FollowerProgress`")]
    pub type Evidence = crate::evidence::FollowerProgress;
}

pub(crate) mod node {
    #[doc(hidden)]
    pub use crate::node::ProcessRole as Purpose;
    #[doc(hidden)]
    #[deprecated(note = "use `NodeBuilder`")]
    pub type Parts = crate::node::NodeBuilder;
    #[doc(hidden)]
    #[deprecated(note = "use `needs_restart`")]
    pub fn begins_anew(reason: &taranis_runtime::halt::HaltReason) -> bool {
        crate::node::needs_restart(reason)
    }
}

pub(crate) mod sessions {
    #[doc(hidden)]
    pub use crate::module::sessions::SessionRole as Post;
}

pub(crate) mod sim {
    #[doc(hidden)]
    #[deprecated(note = "use `TimerWorkload`")]
    pub type Errands = crate::sim::TimerWorkload;
    #[doc(hidden)]
    #[deprecated(note = "use `TimerWorkloadCounters`")]
    pub type ErrandsCounters = crate::sim::TimerWorkloadCounters;
    #[doc(hidden)]
    #[deprecated(note = "use `TimerWorkloadState`")]
    pub type ErrandsShown = crate::sim::TimerWorkloadState;
}

impl Common {
    #[doc(hidden)]
    #[deprecated(note = "use `term_history`")]
    pub const fn ladder(&self) -> &TermHistory {
        self.term_history()
    }
}

impl NodeBuilder {
    #[doc(hidden)]
    #[deprecated(note = "use `set_archive_credentials`")]
    pub fn show_to_archives(&mut self, credentials: Credentials) {
        self.set_archive_credentials(credentials);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_backup_credentials`")]
    pub fn show_to_members(&mut self, credentials: Credentials) {
        self.set_backup_credentials(credentials);
    }
}

impl NotSent {
    #[doc(hidden)]
    #[deprecated(note = "use `is_retryable`")]
    pub fn is_worth_a_retry(self) -> bool {
        self.is_retryable()
    }
}

impl RecordingLog {
    #[doc(hidden)]
    #[deprecated(note = "use `term_history`")]
    pub fn ladder(&self) -> &TermHistory {
        self.term_history()
    }
}

impl Running {
    #[doc(hidden)]
    #[deprecated(note = "use `wakers`")]
    pub fn bells(&self) -> &Wakers {
        self.wakers()
    }
}
