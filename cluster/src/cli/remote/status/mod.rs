//! The status of a whole cluster, which is put together from the members' reports.

mod backups;
mod revocations;
mod safety;

use taranis_transport::tools::stat::grouped;

use self::{
    backups::{Backups, full_disk},
    safety::Safety,
};
use crate::{
    admin::{
        local::{self, OperatorError, ago, full_tables, integrity::Integrity, size},
        messages::{Peer, Report},
        output::{Cell, Table, bytes},
    },
    consensus::{output::Gap, protocol::Code, versions::Supported},
    module::{
        MemberRole,
        monitoring::{phase::Phase, problem::Problem},
    },
};

/// The columns that a narrow table leaves out, the least important first.
const DISPENSABLE: [&str; 3] = ["scrub", "version", "snapshot"];

/// What a tool has heard from one member.
pub(super) struct Sighting<'a> {
    pub(super) id: i32,
    pub(super) endpoint: &'a str,
    pub(super) roster_role: MemberRole,
    pub(super) report: Option<Report<'a>>,
    /// Whether the member has not answered the last few queries, so that its report may be outdated.
    pub(super) is_late: bool,
    /// Why there is no report, if that is known.
    pub(super) problem: Option<String>,
}

/// The status of every member of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    members: Vec<MemberStatus>,
    leader: Option<i32>,
    is_complete: bool,
    safety: Safety,
    backups: Backups,
    /// The number of keys that the tool's own trust file revokes.
    own_revocations: i64,
}

#[derive(Clone, Debug)]
struct MemberStatus {
    id: i32,
    endpoint: String,
    role: Option<&'static str>,
    roster_role: MemberRole,
    term: Option<i64>,
    commit_position: Option<i64>,
    lag: Option<i64>,
    last_contact_ms: Option<i64>,
    snapshot_position: Option<i64>,
    snapshot_age_ms: Option<i64>,
    snapshot_bytes: Option<i64>,
    /// The member's version, if it answers.
    version: Option<String>,
    /// The service version in force, and the lowest and the highest that the member supports.
    versions: Option<[i64; 3]>,
    integrity: Option<Integrity>,
    output_gap: Option<Gap>,
    compared_position: Option<i64>,
    /// A line for each check that its services have left out.
    not_checked: Option<String>,
    phase: Option<Phase>,
    is_disk_full: Option<bool>,
    revocations: Option<i64>,
    health: Health,
}

/// A word that scripts may rely on, and details for people.
#[derive(Clone, Debug)]
struct Health {
    word: &'static str,
    detail: String,
}

/// The words for members that keep up with the leader.
const HEALTHY: [&str; 4] = ["ok", "warning", "suspended", "taking snapshot"];

impl Health {
    fn new(word: &'static str, detail: &str) -> Self {
        let detail = detail.to_owned();
        Self { word, detail }
    }

    /// Adds the problems that do not keep a member from serving.
    fn with_warnings(mut self, report: &Report<'_>) -> Self {
        let values = [
            report.member_problem,
            report.timer_problem,
            report.purge_problem,
            report.limit_problem,
        ];
        let history = Problem::of(report.history_problem).filter(|it| !it.withholds_readiness());
        let problems = values.into_iter().filter_map(Problem::of).chain(history);
        let damage = report.integrity().and_then(Integrity::problem);
        let full = full_tables(report.refuses_recordings, report.has_all_counters);
        let others = (damage.into_iter().chain(report.output_gap().problem())).chain(full);
        let disk = report.free_bytes.map(full_disk).into_iter();
        for problem in disk.chain(problems.map(|it| it.to_string())).chain(others) {
            let separator = if self.detail.is_empty() { "" } else { "; " };
            self.detail = format!("{}{separator}{problem}", self.detail);
            if self.word == "ok" {
                self.word = "warning";
            }
        }
        self
    }

    fn is_healthy(&self) -> bool {
        HEALTHY.contains(&self.word)
    }

    fn to_text(&self) -> String {
        match &*self.detail {
            "" => self.word.to_owned(),
            detail => format!("{}: {detail}", self.word),
        }
    }
}

pub(super) fn is_elected(report: &Report<'_>) -> bool {
    report.election == Code::Closed as i64
}

fn peer<'a>(report: &Report<'a>, id: i32) -> Option<Peer<'a>> {
    report.members.into_iter().find(|peer| peer.member_id == id)
}

/// Returns the id of the leader with the highest term that a member is or is in contact with.
fn leader_of(reports: &[Report<'_>]) -> Option<i32> {
    let elected = reports.iter().filter(|report| is_elected(report));
    let claims = elected.filter_map(|report| {
        if report.role == local::LEADER {
            return Some((report.leadership_term_id, report.member_id));
        }
        let mut peers = report.members.into_iter();
        let leader = peers.find(|peer| peer.leads && peer.is_in_contact)?;
        // A member that answers knows better than its followers whether it leads.
        let answers = reports.iter().any(|it| it.member_id == leader.member_id);
        (!answers).then_some((report.leadership_term_id, leader.member_id))
    });
    claims.max().map(|(_, id)| id)
}

/// Drops the report of each member that has stopped answering, if the members that still answer do
/// not hear it either. A killed member would otherwise look healthy for some seconds.
fn drop_outdated(sightings: &mut [Sighting<'_>]) {
    let current = sightings.iter().filter(|it| !it.is_late);
    let current: Vec<_> = current.filter_map(|it| it.report).collect();
    for sighting in sightings.iter_mut().filter(|it| it.is_late) {
        let mut heard = current.iter().filter_map(|it| peer(it, sighting.id));
        if !current.is_empty() && !heard.any(|peer| peer.is_in_contact) {
            sighting.report = None;
        }
    }
}

impl ClusterStatus {
    pub(super) fn of(mut sightings: Vec<Sighting<'_>>) -> Self {
        drop_outdated(&mut sightings);
        let reports: Vec<_> = sightings.iter().filter_map(|it| it.report).collect();
        let (leader, all_answer) = (leader_of(&reports), reports.len() == sightings.len());
        let member = |sighting| MemberStatus::of(sighting, &reports, leader, all_answer);
        Self {
            members: sightings.iter().map(member).collect(),
            leader,
            is_complete: sightings
                .iter()
                .all(|it| it.report.is_some() || it.problem.is_some()),
            safety: Safety::of(&sightings),
            backups: Backups::of(&reports),
            own_revocations: 0,
        }
    }

    /// Returns whether every voter is healthy, which implies that one of them leads, and no learner
    /// awaits its promotion. Other learners do not count.
    pub fn is_healthy(&self) -> bool {
        self.troubled().next().is_none()
    }

    /// Returns the members that keep the cluster from being healthy.
    fn troubled(&self) -> impl Iterator<Item = &MemberStatus> {
        let all = self.members.iter();
        all.filter(|it| it.roster_role != MemberRole::Learner && !it.health.is_healthy())
    }

    /// Returns the id of a member that is fetching output.
    pub(super) fn fetching_output(&self) -> Option<i32> {
        let is_fetching = |it: &&MemberStatus| it.output_gap.is_some_and(|gap| gap.awaited > 0);
        self.members.iter().find(is_fetching).map(|it| it.id)
    }

    /// Returns whether no member's answer is outstanding.
    pub(super) const fn is_complete(&self) -> bool {
        self.is_complete
    }

    pub(super) const fn leader(&self) -> Option<i32> {
        self.leader
    }

    /// Returns whether the member has reported on itself.
    pub(super) fn has_report_of(&self, id: i32) -> bool {
        self.members
            .iter()
            .any(|it| it.id == id && it.version.is_some())
    }

    pub(super) fn check_member(&self, id: i32) -> Result<(), OperatorError> {
        let members: Vec<_> = self.members.iter().map(|it| it.id).collect();
        if members.contains(&id) {
            Ok(())
        } else {
            Err(OperatorError::UnknownMember { id, members })
        }
    }

    /// Describes the members that are not healthy, in one line.
    pub(super) fn summary(&self) -> String {
        let texts = self
            .troubled()
            .map(|it| format!("member {} ({})", it.id, it.health.to_text()));
        let summary = texts.collect::<Vec<_>>().join(", ");
        summary.replace(char::is_control, " ")
    }

    /// Formats the status as a table for people.
    pub fn to_text(&self) -> String {
        self.to_text_within(usize::MAX)
    }

    /// Like [`Self::to_text`], but leaves out the scrubs, the versions and then the snapshots, if
    /// the table would otherwise be wider than `width` characters.
    pub(crate) fn to_text_within(&self, width: usize) -> String {
        let has_scrubs = self.members.iter().any(|it| it.integrity.is_some());
        let mut table = self.table_for_people();
        let text_of = |table: &Table| table.to_text() + &self.versions() + &self.uncompared();
        for head in DISPENSABLE {
            let is_wide = text_of(&table)
                .lines()
                .any(|line| line.chars().count() > width);
            if is_wide || head == "scrub" && !has_scrubs {
                table.remove(head);
            }
        }
        text_of(&table)
            + &self.omissions()
            + &self.safety.to_text()
            + &self.backups.to_text()
            + &self.missing_revocations()
    }

    fn table_for_people(&self) -> Table {
        let snapshot = |member: &MemberStatus| {
            let (at, age_ms) = member.snapshot_position.zip(member.snapshot_age_ms)?;
            Some(format!("{} ({})", grouped(at), ago(age_ms)))
        };
        Table::of(&self.members)
            .column("id", |it| it.id)
            .column("endpoint", |it| it.endpoint.as_str())
            .column("role", |it| it.role)
            .column("term", |it| it.term)
            .column("commit", |it| it.commit_position.map(grouped))
            .column("lag", |it| it.lag.map(size))
            .column("contact", |it| it.last_contact_ms.map(ago))
            .column("snapshot", snapshot)
            .column("scrub", |it| it.integrity.and_then(Integrity::summary))
            .column("version", |it| it.version.as_deref())
            .column("health", |it| it.health.to_text())
            .build()
    }

    /// Names the members whose health says nothing about their services' state.
    fn uncompared(&self) -> String {
        let members = self
            .members
            .iter()
            .filter(|it| it.compared_position == Some(0));
        let ids: Vec<_> = members.map(|it| it.id.to_string()).collect();
        if ids.is_empty() || self.members.len() == 1 {
            return String::new();
        }
        format!(
            "\nno state has been compared yet on member {}\n\
             (that needs messages since the start, and a Taranis service with a digest)\n",
            ids.join(", ")
        )
    }

    /// Lists the checks that the members' services have left out.
    fn omissions(&self) -> String {
        let mut text = String::new();
        for member in &self.members {
            for line in member.not_checked.iter().flat_map(|it| it.lines()) {
                let line = line.replace(char::is_control, " ");
                text += &format!("member {}, {line}\n", member.id);
            }
        }
        if text.is_empty() {
            text
        } else {
            format!("\n{text}")
        }
    }

    /// Describes the service versions, unless no member knows more than the first.
    fn versions(&self) -> String {
        let known = self
            .members
            .iter()
            .filter_map(|it| Some((it.id, it.versions?)));
        if known.clone().all(|(_, [.., highest])| highest <= 1) {
            return String::new();
        }
        let active = known.clone().map(|(_, [active, ..])| active).max();
        let lines = known.map(|(id, [_, lowest, highest])| {
            let [lowest, highest] = [lowest, highest].map(|it| u16::try_from(it).unwrap_or(0));
            format!(
                "member {id} supports {}\n",
                Supported::of(&(lowest..=highest))
            )
        });
        let active = active.unwrap_or_default();
        format!("\nservice version {active} is active\n") + &lines.collect::<String>()
    }

    /// Returns the status as a table of plain values, for programs.
    pub fn to_table(&self) -> Table {
        Table::of(&self.members)
            .column("id", |it| it.id)
            .column("endpoint", |it| it.endpoint.as_str())
            .column("answers", |it| it.version.is_some())
            .column("role", |it| it.role)
            .column("leadership_term_id", |it| it.term)
            .column("commit_position", |it| it.commit_position)
            .column("lag_bytes", |it| it.lag)
            .column("last_contact_ms", |it| it.last_contact_ms)
            .column("snapshot_position", |it| it.snapshot_position)
            .column("snapshot_age_ms", |it| it.snapshot_age_ms)
            .column("snapshot_bytes", |it| it.snapshot_bytes)
            .column("version", |it| it.version.as_deref())
            .column("healthy", |it| it.health.is_healthy())
            .column("health", |it| it.health.word)
            .column("detail", |it| it.health.detail.as_str())
            .column("votes", |it| it.roster_role == MemberRole::Voter)
            .column("damaged_bytes", |it| Some(it.integrity?.damaged))
            .column("found_bytes", |it| Some(it.integrity?.found))
            .column("repaired_bytes", |it| Some(it.integrity?.repaired))
            .column("scrub_age_ms", |it| it.integrity?.scrub_age_ms)
            .column("service_version", |it| Some(it.versions?[0]))
            .column("lowest_service_version", |it| Some(it.versions?[1]))
            .column("highest_service_version", |it| Some(it.versions?[2]))
            .column("missing_output_bytes", |it| Some(it.output_gap?.missing))
            .column("compared_position", |it| it.compared_position)
            .column("synced", |it| self.safety.syncs(it.id))
            .column("settings_warning", |it| self.safety.warnings_of(it.id))
            .column("phase", |it| it.phase.map(Phase::name))
            .column("disk_full", |it| it.is_disk_full)
            .column("backups", |_| Cell::Rows(self.backups.to_table()))
            .column("not_checked", |it| it.not_checked.as_deref())
            .column("revocations", |it| it.revocations)
            .column("missing_revocations", |it| {
                Some(self.newest_revocations() - it.revocations?)
            })
            .build()
    }
}

impl MemberStatus {
    fn of(
        sighting: &Sighting<'_>,
        reports: &[Report<'_>],
        leader: Option<i32>,
        all_answer: bool,
    ) -> Self {
        let (id, report) = (sighting.id, sighting.report.as_ref());
        let others = reports.iter().filter(|it| it.member_id != id);
        // The freshest thing that another member has heard from this one.
        let heard = (others.filter_map(|it| peer(it, id)))
            .filter(|peer| peer.silent_ms.is_some())
            .min_by_key(|peer| peer.silent_ms);
        let in_contact = heard.filter(|peer| peer.is_in_contact);
        let of_leader = reports.iter().find(|it| Some(it.member_id) == leader);
        // The leader's figure for a follower is from the same moment as its commit position.
        let acknowledged = of_leader.and_then(|it| peer(it, id)?.log_position);
        let position = match report {
            _ if leader == Some(id) => of_leader.map(|it| it.commit_position),
            Some(report) if is_elected(report) => acknowledged.or(Some(report.commit_position)),
            Some(report) => Some(position_reached(report)),
            None => acknowledged,
        };
        let target = of_leader.map(|it| it.commit_position);
        let lag = (target.zip(position)).map(|(to, at)| to.saturating_sub(at).max(0));
        // Nodes without a roster take each other for voters, so a node's own word counts.
        let own_role = report.and_then(|it| peer(it, id)).map(|it| it.roster_role);
        let roster_role = match own_role {
            Some(role) if role == MemberRole::Outside as i32 && leader.is_none() => {
                MemberRole::Outside
            }
            _ => sighting.roster_role,
        };
        let role = match report {
            _ if roster_role.is_learner() => Some(local::LEARNER),
            _ if roster_role == MemberRole::Outside => None,
            Some(report) => Some(local::role_name(report.role)),
            None if leader == Some(id) => Some("LEADER"),
            None => in_contact.and(leader).map(|_| "FOLLOWER"),
        };
        let is_new = leader.is_none() && reports.iter().all(|it| it.roster_version == 0);
        let other_cluster = (report.and_then(Report::identity))
            .zip(of_leader.and_then(Report::identity))
            .filter(|(own, leaders)| own != leaders)
            .map(|(own, leaders)| {
                format!("it belongs to cluster {own}, and the leader to {leaders}")
            });
        let health = match (report, &sighting.problem) {
            _ if other_cluster.is_some() => {
                Health::new("other cluster", &other_cluster.unwrap_or_default())
            }
            (Some(_), _) if roster_role == MemberRole::Outside && is_new => {
                let mut detail = "it has no roster, and its log says what it waits for; check that the others run and trust its key".to_owned();
                // A member that does not answer may have the cluster.
                if all_answer {
                    detail += "; if it has had data, check cluster.dir and its mount; a new cluster needs membership.founder; a backup needs `restore`";
                }
                Health::new("not a member", &detail)
            }
            (Some(_), _) if roster_role == MemberRole::Outside => Health::new(
                "not a member",
                "it has not been added, has been removed, or waits for a leader to join again",
            ),
            (Some(report), _) => match health_of(report, leader, target).with_warnings(report) {
                health if health.is_healthy() && roster_role == MemberRole::Joining => {
                    Health::new("joining", "it awaits its promotion")
                }
                health => health,
            },
            (None, Some(problem)) => Health::new("no answer", problem),
            (None, None) if in_contact.is_some() => Health::new("no answer", &silence(id, reports)),
            (None, None) => Health::new("unreachable", ""),
        };
        Self {
            id,
            endpoint: sighting.endpoint.to_owned(),
            role,
            roster_role,
            term: (report.map(|it| it.leadership_term_id))
                .or_else(|| in_contact?.leadership_term_id.filter(|term| *term >= 0)),
            commit_position: report.map(|it| it.commit_position),
            lag,
            last_contact_ms: heard.and_then(|peer| peer.silent_ms),
            snapshot_position: report.and_then(|it| it.snapshot_position),
            snapshot_age_ms: report.and_then(|it| it.snapshot_age_ms),
            snapshot_bytes: report.and_then(|it| it.snapshot_bytes),
            version: report.map(|it| it.version.to_owned()),
            not_checked: report.map(|it| it.not_checked.to_owned()),
            versions: (report.filter(|it| it.service_version > 0))
                .map(|it| [it.service_version, it.lowest_version, it.highest_version]),
            integrity: report.and_then(Report::integrity),
            output_gap: report.map(Report::output_gap),
            compared_position: report.and_then(|it| it.compared_position),
            phase: report.map(Report::phase),
            is_disk_full: report.map(|it| it.free_bytes.is_some()),
            revocations: report.map(|it| it.revocations),
            health,
        }
    }
}

/// Says why a member that the others hear may not answer.
fn silence(id: i32, reports: &[Report<'_>]) -> String {
    let known = reports.iter().filter_map(Report::known_nodes);
    let mut phases = known
        .flat_map(|it| it.phases)
        .filter(|it| it.member_id == id);
    match phases.find_map(|it| Phase::from_code(it.phase)) {
        Some(phase) => format!("but in contact, and {}", phase.name()),
        // Neither Java nor a release without the status can have a roster.
        None if reports.iter().any(|it| it.roster_version > 0) => "but in contact".to_owned(),
        None => "but in contact (Java?)".to_owned(),
    }
}

/// Returns how far a member in an election has come. It applies nothing while it copies the log.
fn position_reached(report: &Report<'_>) -> i64 {
    let is_copying = report.election == Code::FollowerLogReplication as i64;
    let copied = report.recorded_position.filter(|_| is_copying);
    copied.unwrap_or(0).max(report.commit_position)
}

/// Judges a member that answers. `target` is the leader's commit position.
fn health_of(report: &Report<'_>, leader: Option<i32>, target: Option<i64>) -> Health {
    let election = local::election_of(report.election);
    let so_far = report
        .snapshot_bytes
        .map(|it| format!("{} so far", bytes(it.max(0).unsigned_abs())));
    let state = local::state_name(report.state);
    let phase = report.phase();
    let stall = Problem::of(report.commit_problem).map(|it| it.to_string());
    let history = Problem::of(report.history_problem).filter(|it| it.withholds_readiness());
    match election {
        _ if history.is_some_and(Problem::is_disqualifying) => {
            return Health::new(
                "differs",
                &history.map(|it| it.to_string()).unwrap_or_default(),
            );
        }
        _ if phase == Phase::Loading => return Health::new("loading snapshot", ""),
        Some(Code::Closed) => {}
        Some(Code::Init) if state == "INIT" => return Health::new("starting", ""),
        Some(Code::FollowerLogReplication) if so_far.is_some() => {
            return Health::new("installing snapshot", &so_far.unwrap_or_default());
        }
        Some(Code::LeaderReplay) if phase == Phase::Replaying => {
            return Health::new("catching up", &progress(report.commit_position, None));
        }
        _ if phase == Phase::Replaying => {
            return Health::new("catching up", &progress(position_reached(report), target));
        }
        _ => {
            let cause = stall.map(|it| format!("; {it}")).unwrap_or_default();
            let name = election.map_or("", Code::name);
            return Health::new("electing", &format!("{name}{cause}"));
        }
    }
    let mut peers = report.members.into_iter();
    let has_lost_leader = peers.any(|it| it.leads && it.silent_ms.is_some() && !it.is_in_contact);
    let is_deposed = report.role == local::LEADER && leader != Some(report.member_id);
    match phase {
        _ if matches!(state, "QUITTING" | "TERMINATING" | "CLOSED") => Health::new("stopping", ""),
        _ if is_deposed => Health::new("electing", "another member leads a later term"),
        _ if has_lost_leader || leader.is_none() => Health::new("no leader", ""),
        Phase::Stalled => Health::new("stalled", &stall.unwrap_or_default()),
        Phase::Replaying if report.lag > 0 => {
            Health::new("lagging", &format!("{} behind", size(report.lag)))
        }
        Phase::Replaying if report.service_lag > 0 => {
            let detail = format!("its service has {} to apply", size(report.service_lag));
            Health::new("catching up", &detail)
        }
        Phase::Replaying if history.is_some() => {
            Health::new("catching up", "the replay is being checked")
        }
        Phase::Replaying => Health::new("catching up", ""),
        Phase::Serving if state == "SUSPENDED" => Health::new("suspended", ""),
        Phase::Serving if state == "SNAPSHOT" || so_far.is_some() => {
            Health::new("taking snapshot", &so_far.unwrap_or_default())
        }
        Phase::Serving => Health::new("ok", ""),
        Phase::Starting | Phase::Loading => Health::new("starting", ""),
    }
}

fn progress(position: i64, target: Option<i64>) -> String {
    match target.filter(|target| *target > 0) {
        Some(target) => {
            let position = position.clamp(0, target);
            let percent = i128::from(position) * 100 / i128::from(target);
            format!("{percent}%, {} to go", bytes(target.abs_diff(position)))
        }
        None => format!("at position {}", grouped(position)),
    }
}

#[cfg(test)]
mod tests;
