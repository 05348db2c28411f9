//! Where a query goes, how recent its answer must be, and what comes back.

/// How recent the state must be that answers a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Level {
    /// The answer reflects every write and every answer that any client had received when the query
    /// was sent. This takes one round trip between members on the leader, and two elsewhere.
    #[default]
    Linearizable,
    /// The answer reflects the log at least up to this position, and is not older than an answer
    /// that this session had received before. It may be stale, but the member asks no other. The
    /// member holds the query until it has reached the position, and answers even while it is cut
    /// off from the others, until it begins an election.
    AtLeast(i64),
}

/// The destination and the level of a query. The default is a linearizable query to service 0 on
/// the leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryOptions {
    /// The id of the member that answers, or `None` for the leader.
    pub member: Option<i32>,
    /// How recent the answer must be.
    pub level: Level,
    /// The id of the service that answers.
    pub service_id: i32,
}

impl QueryOptions {
    /// Sends the query to this member.
    #[must_use]
    pub const fn with_member(mut self, member_id: i32) -> Self {
        self.member = Some(member_id);
        self
    }

    /// Sets how recent the answer must be.
    #[must_use]
    pub const fn with_level(mut self, level: Level) -> Self {
        self.level = level;
        self
    }

    /// Sends the query to this service of a member that has several.
    #[must_use]
    pub const fn with_service(mut self, service_id: i32) -> Self {
        self.service_id = service_id;
        self
    }
}

/// A service's answer to a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueryAnswer<'a> {
    /// The bytes that the service wrote.
    pub bytes: &'a [u8],
    /// The log position whose state the answer reflects. Pass it to [`Level::AtLeast`].
    pub log_position: i64,
}
