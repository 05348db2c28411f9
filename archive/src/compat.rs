//! The former names of released items, which keep older programs compiling.
//!
//! Each private module here is re-exported by the public module that it is named after. Enums,
//! traits and tuple structs are re-exported rather than aliased, because a type alias cannot stand
//! for them everywhere. The compiler does not warn about the use of a re-export.

use taranis_transport::{client::Client, security::AccessControl};

use crate::{
    client::{
        Archive, ArchiveContext, ArchiveError, Incoming, Replay, ReplayFrom, ReplayLength,
        ResponseRoute, Session,
    },
    conductor::ArchiveSetup,
};

pub(crate) mod tool {
    #[doc(hidden)]
    #[deprecated(note = "use `MarkInfo`")]
    pub type MarkFacts = crate::tool::MarkInfo;
    #[doc(hidden)]
    #[deprecated(note = "use `CleanupSummary`")]
    pub type Tidied = crate::tool::CleanupSummary;
}

impl Archive<'_> {
    #[doc(hidden)]
    #[deprecated(note = "use `with_client`")]
    pub fn over(client: impl Into<Client>, context: ArchiveContext) -> Result<Self, ArchiveError> {
        Self::with_client(client, context)
    }
}

impl ArchiveSetup {
    #[doc(hidden)]
    #[deprecated(note = "use `with_access_control`")]
    #[must_use]
    pub fn guarded_by(self, guards: AccessControl) -> Self {
        self.with_access_control(guards)
    }
}

impl Replay<'_> {
    #[doc(hidden)]
    #[deprecated(note = "use `with_start`")]
    #[must_use]
    pub fn starting(self, from: ReplayFrom) -> Self {
        self.with_start(from)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `with_length`")]
    #[must_use]
    pub fn lasting(self, length: ReplayLength) -> Self {
        self.with_length(length)
    }
}

impl ResponseRoute {
    #[doc(hidden)]
    #[deprecated(note = "use `on_incoming`")]
    pub fn hear(&mut self, incoming: &Incoming<'_>) {
        self.on_incoming(incoming);
    }

    #[doc(hidden)]
    #[deprecated(note = "use `poll`")]
    pub fn ask(
        &mut self,
        session: &mut Session,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
    ) -> Result<Option<i64>, ArchiveError> {
        self.poll(session, replay, file_io_max_length)
    }
}

impl Session {
    #[doc(hidden)]
    #[deprecated(note = "use `replay_with_io_limit`")]
    pub fn replay_reading(
        &mut self,
        replay: &Replay<'_>,
        file_io_max_length: Option<i32>,
    ) -> Result<i64, ArchiveError> {
        self.replay_with_io_limit(replay, file_io_max_length)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `stop_recording_by_channel`")]
    pub fn stop_recording_of(
        &mut self,
        channel: &str,
        stream_id: i32,
    ) -> Result<i64, ArchiveError> {
        self.stop_recording_by_channel(channel, stream_id)
    }
}
