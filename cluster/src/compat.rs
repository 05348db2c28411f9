//! The former names of released items, and adapters for those that cannot grow, which keep older
//! programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use std::process::ExitCode;

use taranis_runtime::{halt::Halt, wakers::Wakers};
use taranis_transport::{client::Client, security::AccessControl};

use crate::{
    client::{AeronCluster, ClusterContext, ClusterError},
    command_line::{CliOutput, OutputError},
    consensus::{election::Common, term_history::TermHistory},
    module::ConsensusModule,
    node::{Credentials, NodeBuilder, NodeError, NodeSettings, Running},
    service::{ClusteredService, NotSent, ServiceContainer},
    storage::recording_log::RecordingLog,
    testkit::demo::DemoError,
};

pub(crate) mod root {

    #[doc(hidden)]
    #[deprecated(note = "use `term_history`")]
    pub mod term_ladder {
        pub use crate::consensus::term_history::*;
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
        pub use crate::testkit::model_test::*;
    }
}

pub(crate) mod command_line {
    #[doc(hidden)]
    #[deprecated(note = "use `write_and_flush`")]
    pub fn tell(
        output: &mut dyn std::io::Write,
        text: &str,
    ) -> Result<(), crate::command_line::OutputError> {
        crate::command_line::write_and_flush(output, text)
    }
    #[doc(hidden)]
    pub use crate::command_line::CliOutput as Voice;
}

pub(crate) mod election {
    use crate::consensus::{
        election::{
            AppendPosition, CanvassPosition, CatchupPosition, CommitPosition, Common, Effects,
            ExecutorInput, NewLeadershipTerm, Outcome, Packet, RequestVote, State, StepInputs,
            StopCatchup, Ticket, Vote, step_any,
        },
        term_history::TermEvent,
    };

    /// An input to an election step. Messages come from other members. The executor (the consensus
    /// module, which performs the effects) has already decoded them and checked any application
    /// version.
    #[derive(Clone, Debug)]
    pub enum Input<'a> {
        /// A duty cycle.
        Tick,
        /// The `CanvassPosition` message (template 50).
        CanvassPosition(&'a CanvassPosition),
        /// The `RequestVote` message (template 51).
        RequestVote(&'a RequestVote),
        /// The `Vote` message (template 52).
        Vote(&'a Vote),
        /// The `NewLeadershipTerm` message (template 53).
        NewLeadershipTerm(&'a NewLeadershipTerm),
        /// The `AppendPosition` message (template 54).
        AppendPosition(&'a AppendPosition),
        /// The `CommitPosition` message (template 55).
        CommitPosition(&'a CommitPosition),
        /// The `CatchupPosition` message (template 56).
        CatchupPosition(&'a CatchupPosition),
        /// The `StopCatchup` message (template 57).
        StopCatchup(&'a StopCatchup),
        /// The consensus module has consumed a `NewLeadershipTermEvent`, from a replay, a catch-up or
        /// the live log.
        TermEvent(TermEvent),
        /// The local archive has stopped recording the log, although the log stream continues.
        RecordingStopped,
        /// The local archive has purged the log before this position.
        Purged(i64),
        /// A request for this leader to transfer leadership. The executor appends nothing meanwhile,
        /// and repeats the input until the leader has stepped down or the transfer is cancelled.
        HandOver {
            /// The successor's member id, or `None` for any member that has the whole log.
            to: Option<i32>,
            /// The end position of the leader's log.
            log_position: i64,
        },
        /// The completion of an effect.
        Done(Ticket, Outcome),
    }

    impl From<Input<'_>> for ExecutorInput {
        fn from(input: Input<'_>) -> Self {
            match input {
                Input::Tick => Self::Tick,
                Input::CanvassPosition(it) => Self::Message(Packet::CanvassPosition(*it)),
                Input::RequestVote(it) => Self::Message(Packet::RequestVote(*it)),
                Input::Vote(it) => Self::Message(Packet::Vote(*it)),
                Input::NewLeadershipTerm(it) => Self::Message(Packet::NewLeadershipTerm(*it)),
                Input::AppendPosition(it) => Self::Message(Packet::AppendPosition(*it)),
                Input::CommitPosition(it) => Self::Message(Packet::CommitPosition(*it)),
                Input::CatchupPosition(it) => Self::Message(Packet::CatchupPosition(*it)),
                Input::StopCatchup(it) => Self::Message(Packet::StopCatchup(*it)),
                Input::TermEvent(event) => Self::TermEvent(event),
                Input::RecordingStopped => Self::RecordingStopped,
                Input::Purged(position) => Self::Purged(position),
                Input::HandOver { to, log_position } => Self::HandOver { to, log_position },
                Input::Done(ticket, outcome) => Self::Done(ticket, outcome),
            }
        }
    }

    /// Processes one input, adds its effects to `out`, and returns the next state.
    ///
    /// This does no I/O and reads no clock. It allocates only when the term history grows.
    pub fn step(
        state: State,
        common: &mut Common,
        facts: &StepInputs<'_>,
        input: Input<'_>,
        out: &mut Effects,
    ) -> State {
        step_any(state, common, facts, input.into(), out)
    }

    #[doc(hidden)]
    pub use crate::consensus::election::UnsentMessage as Draft;
    #[doc(hidden)]
    #[deprecated(note = "use `StepInputs`")]
    pub type Facts<'a> = StepInputs<'a>;
}

pub(crate) mod evidence {
    #[doc(hidden)]
    #[deprecated(note = "use `FollowerProgress`")]
    pub type Evidence = crate::consensus::evidence::FollowerProgress;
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
    pub type Errands = crate::testkit::sim::TimerWorkload;
    #[doc(hidden)]
    #[deprecated(note = "use `TimerWorkloadCounters`")]
    pub type ErrandsCounters = crate::testkit::sim::TimerWorkloadCounters;
    #[doc(hidden)]
    #[deprecated(note = "use `TimerWorkloadState`")]
    pub type ErrandsShown = crate::testkit::sim::TimerWorkloadState;
}

pub(crate) mod operator {
    #[doc(hidden)]
    pub use crate::operator::AdminCommand as Order;
    #[doc(hidden)]
    #[deprecated(note = "use `StoppedNode`")]
    pub type Stopped = crate::operator::StoppedNode;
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
    #[deprecated(note = "use `for_member`")]
    pub fn of_node(
        settings: &NodeSettings,
        service: impl ClusteredService + 'static,
    ) -> Result<Self, NodeError> {
        Self::for_member(settings, service)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_cluster_access_control`")]
    pub fn guard_cluster(&mut self, guards: AccessControl) {
        self.set_cluster_access_control(guards);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `set_archive_access_control`")]
    pub fn guard_archive(&mut self, guards: AccessControl) {
        self.set_archive_access_control(guards);
    }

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

impl AeronCluster<'_> {
    #[doc(hidden)]
    #[deprecated(note = "use `with_client`")]
    pub fn over(client: impl Into<Client>, context: ClusterContext) -> Result<Self, ClusterError> {
        Self::with_client(client, context)
    }
}

impl CliOutput {
    #[doc(hidden)]
    #[deprecated(note = "use `report_result`")]
    pub fn conclude<E: ToString>(
        self,
        done: Result<ExitCode, E>,
        is_config_error: impl Fn(&E) -> bool,
    ) -> ExitCode {
        self.report_result(done, is_config_error)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `report_usage_error`")]
    #[cfg(feature = "main")]
    pub fn refuse(self, error: &clap::Error) -> ExitCode {
        self.report_usage_error(error)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `print_error`")]
    pub fn complain(self, text: &str) {
        self.print_error(text);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `print_info`")]
    pub fn mention(self, text: &str) {
        self.print_info(text);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `print`")]
    pub fn say(self, text: &str) -> Result<(), OutputError> {
        self.print(text)
    }
}

impl ConsensusModule {
    #[doc(hidden)]
    #[deprecated(note = "use `with_halt`")]
    #[must_use]
    pub fn halting(self, halt: Halt) -> Self {
        self.with_halt(halt)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `with_access_control`")]
    #[must_use]
    pub fn guarded_by(self, guards: AccessControl) -> Self {
        self.with_access_control(guards)
    }
}

impl DemoError {
    #[doc(hidden)]
    #[deprecated(note = "use `is_config_error`")]
    pub fn is_of_settings(&self) -> bool {
        self.is_config_error()
    }
}

impl NodeError {
    #[doc(hidden)]
    #[deprecated(note = "use `is_config_error`")]
    pub fn is_of_settings(&self) -> bool {
        self.is_config_error()
    }
}

impl ServiceContainer {
    #[doc(hidden)]
    #[deprecated(note = "use `with_halt`")]
    #[must_use]
    pub fn halting(self, halt: Halt) -> Self {
        self.with_halt(halt)
    }
}

pub(crate) mod client {
    #[doc(hidden)]
    pub use crate::client::{BlockingClient as ReconnectingCluster, ClusterClient as Reconnector};
}
