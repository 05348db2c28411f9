//! What `taranis-sim` needs of the types that the crate `taranis` exports, and of the proofs on which
//! safety depends. These are functions, because a public method or field would be public to applications too.

use std::{path::Path, sync::Weak};

use taranis_runtime::{agent::Agent, clock::Now, config::ConfigError};
use taranis_transport::client::{Aeron, ClientConductor};

use crate::{
    admin::AdminSettings,
    client::{CallerId, ClusterContext, ClusterError, ClusterSession, Connect, Cursor},
    consensus::{
        identity::Identity, proposed::TermProposed, quorum::Committed, recorded::Recorded,
    },
    module::membership::settings::MembershipSettings,
    node::{
        Member, NodeBuilder, NodeError, NodeSettings, ThreadingMode, encryption::EncryptionSection,
        settings::integrity::IntegritySettings,
    },
    service::{Cluster, OutputSettings, Pieces, Snapshot},
};

/// The sections of a node's settings that an application sets only by their keys.
#[derive(Debug)]
pub struct Sections<'a> {
    /// The `[admin]` section.
    pub admin: &'a mut AdminSettings,
    /// The `[membership]` section.
    pub membership: &'a mut MembershipSettings,
    /// The `[encryption]` section.
    pub encryption: &'a mut EncryptionSection,
    /// The `[integrity]` section.
    pub integrity: &'a mut IntegritySettings,
    /// The `[output]` section.
    pub output: &'a mut OutputSettings,
}

/// Returns the private sections of `settings`.
pub const fn sections(settings: &mut NodeSettings) -> Sections<'_> {
    settings.private_sections()
}

/// Applies `text` as if it were the settings file at `path`, and returns its faults.
pub fn take_toml(settings: &mut NodeSettings, path: &Path, text: &str) -> Vec<ConfigError> {
    settings.take_toml(path, &path.display().to_string(), text)
}

/// Returns the name of a threading mode's layout.
pub fn layout_name(mode: ThreadingMode) -> &'static str {
    mode.layout_name()
}

/// Formats a member as one entry of `cluster.members`.
pub fn show_member(member: &Member) -> String {
    member.show()
}

/// Connects a client with this name to the driver that the settings name.
///
/// # Errors
/// Fails if that driver does not run.
pub fn connect(
    builder: &NodeBuilder,
    settings: &NodeSettings,
    name: &str,
) -> Result<(Aeron, ClientConductor), NodeError> {
    builder.connect(settings, name)
}

/// Adds an agent to the process.
pub fn add_agent(builder: &mut NodeBuilder, role: &'static str, agent: Box<dyn Agent>) {
    builder.add(role, agent);
}

/// Replaces the agent with the role `of` with one that wraps it.
///
/// # Panics
/// Panics if no agent has that role.
pub fn wrap_role(
    builder: &mut NodeBuilder,
    of: &str,
    wrap: impl FnOnce(Box<dyn Agent>) -> Box<dyn Agent>,
) {
    let at = builder.agents.iter().position(|(role, _)| *role == of);
    let at = at.expect("a member has been added");
    let (role, agent) = builder.agents.remove(at);
    builder.agents.insert(at, (role, wrap(agent)));
}

/// Makes the node one that nothing restarts.
pub const fn remove_supervisor(builder: &mut NodeBuilder) {
    builder.single_read.is_supervised = false;
}

/// Has the work of the service's helper thread done at once, as virtual time requires.
pub const fn work_inline(cluster: &mut Cluster<'_>) {
    cluster.work_inline();
}

/// Keeps the snapshot that is being begun unfinished while `work` lives. Virtual time has no helper
/// thread that could.
pub fn delay_snapshot(cluster: &mut Cluster<'_>, work: Weak<()>) {
    cluster.delay_snapshot(work);
}

/// Returns the pieces of a snapshot.
///
/// # Errors
/// Returns the snapshot itself if it has none.
pub fn into_pieces(snapshot: Snapshot) -> Result<Pieces, Snapshot> {
    snapshot.into_pieces()
}

/// Begins a session that succeeds one with the cluster `identity`.
///
/// # Errors
/// Fails as [`Connect::new`] does.
pub fn connect_again(
    context: ClusterContext,
    identity: Option<Identity>,
    now: Now,
) -> Result<Connect, ClusterError> {
    Connect::again(context, identity, now)
}

/// Returns the identity of a session's cluster, once a member has named it.
pub const fn cluster_identity(session: &ClusterSession) -> Option<Identity> {
    session.cluster_identity()
}

/// Returns a caller id that differs for each `number`.
pub const fn caller_id(number: i64) -> CallerId {
    CallerId(number, 0)
}

/// Returns the cursor with this position and hash.
pub const fn cursor_at(position: i64, hash: i64) -> Cursor {
    Cursor { position, hash }
}

/// Returns the hash of the messages before a cursor.
pub const fn hash_of(cursor: Cursor) -> i64 {
    cursor.hash
}

/// Returns the proof of a write of the log that a model's disk has completed.
pub const fn recorded(position: i64) -> Recorded {
    Recorded::completed(position)
}

/// Returns the proof of a write of the candidate term that a model's disk has completed.
pub const fn term_proposed(candidate_term: i64) -> TermProposed {
    TermProposed::completed(candidate_term)
}

/// Returns a commit position that no quorum has reported, with which a model tests its own checks.
pub const fn committed(position: i64) -> Committed {
    Committed::read_by_service(position)
}
