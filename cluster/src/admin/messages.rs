//! The messages between a remote tool and a member's admin agent. Aeron has none of them.
//!
//! A session is one image of queries. The tool chooses a random `token` for it, which every message
//! in either direction carries. The member chooses a random `challenge`, which a command must
//! repeat, so a command is valid in only one session.

use taranis_runtime::sbe::{self, Decode as _, Group};

use crate::{
    admin::local::{ACTIVATE, AdminCommand, integrity::Integrity},
    consensus::{
        codecs::{CLUSTER, roster::ChangeVerdict},
        identity::Identity,
        known_nodes::KnownNodes,
        output::Gap,
    },
    module::monitoring::phase::{Phase, PhaseInputs},
};

/// The setting in a [`Report`] that says whether a member syncs its commits.
pub(crate) const SYNC_LEVEL: &str = "archive.file_sync_level";

sbe::messages! {
    schema CLUSTER;

    /// A request for a [`Report`]. The first one opens the session, and only its port and its
    /// credentials are used.
    Query<'a> = 1040, block 14 {
        token: i64,
        /// If this is set, members of other clusters do not answer.
        cluster_id: Option<i32>,
        /// The port to answer to. The host is always the one that the query came from.
        reply_port: u16,
        ;
        credentials: &'a [u8],
    }

    /// A member's state, and what it knows about the other members.
    Report<'a> = 1041 version 26, block 300 {
        token: i64,
        challenge: i64,
        cluster_id: i32,
        member_id: i32,
        /// The values of the role, module state and election state counters (08 §6.1).
        role: i64,
        state: i64,
        election: i64,
        leadership_term_id: i64,
        commit_position: i64,
        /// The position of the log recording that is being written, if there is one.
        recorded_position: Option<i64>,
        /// The value of the follower lag counter, which is 0 while a follower keeps up.
        lag: i64,
        /// The length so far of a snapshot that is being taken or installed.
        snapshot_bytes: Option<i64>,
        /// The log position and the age of the newest complete snapshot.
        snapshot_position: Option<i64>,
        snapshot_age_ms: Option<i64>,
        /// The version of the roster that `members` comes from, or 0 if it comes from the settings.
        roster_version: i64,
        /// The values of the problem counters, which are 0 if there is no problem.
        commit_problem: i64,
        purge_problem: i64,
        timer_problem: i64,
        member_problem: i64,
        /// The figures of the member's archive, if it has checksums.
        damaged_bytes: Option<i64>,
        found_bytes: Option<i64>,
        repaired_bytes: Option<i64>,
        scrub_requests: Option<i64>,
        scrub_requests_done: Option<i64>,
        scrub_age_ms: Option<i64>,
        history_problem: i64,
        /// The service version that is in force, and those that the member supports, or 0.
        service_version: i64,
        lowest_version: i64,
        highest_version: i64,
        /// The output that the member lacks, and how much of it it still expects to get.
        missing_output_bytes: i64,
        awaited_output_bytes: i64,
        unverified_bytes: i64,
        /// The log position at which the services' state was last compared, or 0.
        compared_position: Option<i64>,
        /// Unused. It keeps the later fields in their places.
        reserved: Option<bool>,
        /// The value of the services' lag counter, which is 0 once they have caught up.
        service_lag: i64,
        /// The free space, if the member's disk is full.
        free_bytes: Option<i64>,
        /// The value of the problem counter for the limits on clients.
        limit_problem: i64 = since 25 or 0,
        refuses_recordings: bool = since 25 or false,
        /// Whether the driver has no room for another counter.
        has_all_counters: bool = since 25 or false,
        /// The number of keys that its trust file revokes.
        revocations: i64 = since 26 or 0,
        ;
        members: Group<'a, Peer<'a>>,
        version: &'a str,
        /// A line `section.key=value` for each setting that affects safety.
        settings: &'a str,
        /// An encoded [`KnownNodes`], if the consensus module has answered.
        known: &'a [u8],
        /// A line for each check that a service's container has left out.
        not_checked: &'a str,
    }

    /// An admin command. The tool repeats it until it has the result. A member runs it only if its
    /// id is higher than all earlier ones in the session.
    Command = 1042, block 40 {
        token: i64,
        challenge: i64,
        command_id: i64,
        timeout_ms: i64,
        /// The code of an [`Action`].
        code: i32,
        /// The successor in a leadership transfer, or the version to activate.
        to: Option<i32>,
    }

    /// The result of a [`Command`].
    Outcome<'a> = 1043, block 24 {
        token: i64,
        command_id: i64,
        verdict: Verdict,
        /// The new leader after a leadership transfer.
        leader_member_id: Option<i32>,
        ;
        text: &'a [u8],
    }

    /// The answer to a [`Query`] in a session whose login has failed.
    Refusal<'a> = 1044, block 8 {
        token: i64,
        ;
        text: &'a [u8],
    }

    /// The end of a session.
    Goodbye = 1045, block 8 {
        token: i64,
    }

    /// A request to change the members. The tool repeats it until its result is final, and the
    /// member passes each repetition on to its consensus module.
    ChangeCommand<'a> = 1046 version 17, block 36 {
        token: i64,
        challenge: i64,
        command_id: i64,
        /// Whether an earlier answer to this request was `Accepted`.
        is_accepted: bool,
        /// The roster's version when the request began, or 0 to ask the leader for it.
        first_version: i64,
        ;
        /// One change on each line.
        changes: &'a str,
    }

    /// The latest answer to a [`ChangeCommand`].
    ChangeOutcome<'a> = 1047, block 20 {
        token: i64,
        command_id: i64,
        verdict: ChangeVerdict,
        ;
        text: &'a [u8],
    }

    /// A request for a [`TimingReport`], in a session that may read the status.
    TimingQuery = 1048, block 36 {
        token: i64,
        id: i64,
        /// The epoch times between which slow events are wanted.
        from_ns: i64,
        to_ns: i64,
        /// If this is set, the stages' buckets from this number on are wanted instead.
        first_bucket: Option<i32>,
    }

    /// The slowest events, or some of the buckets that have samples.
    TimingReport<'a> = 1049, block 16 {
        token: i64,
        id: i64,
        ;
        events: Group<'a, SlowEvent<'a>>,
        buckets: Group<'a, Bucket>,
    }
}

sbe::entries! {
    /// A slow event. Its fields are 0 where they do not apply.
    SlowEvent<'a>, block 64 {
        ended_ns: i64,
        took_ns: i64,
        position: i64,
        session: i64,
        ingress_ns: i64,
        record_ns: i64,
        quorum_ns: i64,
        apply_ns: i64,
        ;
        cause: &'a str,
    }

    /// A bucket of the stages' histograms.
    Bucket, block 10 {
        count: i64,
        number: u16,
    }

    /// A member, as the sender of a [`Report`] sees it.
    Peer<'a>, block 40 {
        leadership_term_id: Option<i64>,
        log_position: Option<i64>,
        /// The time since the sender last heard this member's position.
        silent_ms: Option<i64>,
        member_id: i32,
        /// Whether that time is short, compared with the heartbeat interval.
        is_in_contact: bool,
        leads: bool,
        /// The member's role in the roster, as in its counter. A static member is a voter.
        roster_role: i32,
        ;
        ingress_endpoint: &'a str,
    }
}

sbe::enums! {
    /// How a command has ended.
    pub enum Verdict {
        /// The command has taken effect.
        Done = 0,
        /// The command was refused, has failed, or has timed out.
        Failed = 1,
        /// The member does not lead, and has done nothing. The command may be sent elsewhere.
        NotLeader = 2,
    }
}

impl<'a> Report<'a> {
    pub(crate) fn phase(&self) -> Phase {
        Phase::of(PhaseInputs {
            state: self.state,
            election: self.election,
            follower_lag: self.lag,
            service_lag: self.service_lag,
            awaited_output: self.awaited_output_bytes,
            commit_problem: self.commit_problem,
            history_problem: self.history_problem,
        })
    }

    pub(crate) fn known_nodes(&self) -> Option<KnownNodes<'a>> {
        KnownNodes::decode(self.known).ok()
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        Identity::new(self.known_nodes()?.identity.cast_unsigned())
    }

    pub(crate) const fn output_gap(&self) -> Gap {
        Gap {
            missing: self.missing_output_bytes,
            awaited: self.awaited_output_bytes,
        }
    }

    pub(crate) fn integrity(&self) -> Option<Integrity> {
        Some(Integrity {
            damaged: self.damaged_bytes?,
            found: self.found_bytes?,
            repaired: self.repaired_bytes?,
            unverified: self.unverified_bytes,
            requests: self.scrub_requests?,
            requests_done: self.scrub_requests_done?,
            scrub_age_ms: self.scrub_age_ms,
        })
    }
}

/// What a [`Command`] asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// A command for the leader's control toggle.
    Toggle(AdminCommand),
    /// A leadership transfer to this member, or to any.
    Transfer(Option<i32>),
    /// The start of a scrub, on any member. Later reports show its result.
    Scrub,
    Activate(u16),
}

/// The codes of a transfer, a scrub and an activation. The other commands have the values of the control toggle.
const TRANSFER: i32 = 100;
const SCRUB: i32 = 101;
const ACTIVATION: i32 = 102;

impl Action {
    /// Returns the action of a command, or `None` if this release does not know it.
    pub(crate) fn of(command: &Command) -> Option<Self> {
        let toggles = AdminCommand::ALL.into_iter().map(Self::Toggle);
        let version = command.to.and_then(|it| u16::try_from(it).ok());
        let others = [Self::Transfer(command.to), Self::Scrub];
        let mut all = toggles.chain(others).chain(version.map(Self::Activate));
        all.find(|action| action.code() == command.code)
    }

    pub(crate) const fn code(self) -> i32 {
        match self {
            Self::Toggle(command) => command.toggle() as i32,
            Self::Transfer(_) => TRANSFER,
            Self::Scrub => SCRUB,
            Self::Activate(_) => ACTIVATION,
        }
    }

    pub(crate) const fn argument(self) -> Option<i32> {
        match self {
            Self::Toggle(_) | Self::Scrub => None,
            Self::Transfer(to) => to,
            Self::Activate(version) => Some(version as i32),
        }
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Toggle(command) => command.name(),
            Self::Transfer(_) => "TRANSFER",
            Self::Scrub => "SCRUB",
            Self::Activate(_) => ACTIVATE,
        }
    }
}
