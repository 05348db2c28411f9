//! Tests of how the members' reports are judged.

use taranis_runtime::sbe::Message as _;

use super::*;
use crate::{
    consensus::known_nodes::{KnownBackup, KnownNodes, KnownPhase},
    module::monitoring::{phase::LOADING, problem::Cause},
};

const fn heard(member_id: i32, log_position: i64, silent_ms: i64) -> Peer<'static> {
    Peer {
        leadership_term_id: Some(3),
        log_position: Some(log_position),
        silent_ms: Some(silent_ms),
        member_id,
        is_in_contact: silent_ms < 1_000,
        leads: member_id == 0,
        roster_role: MemberRole::Voter as i32,
        ingress_endpoint: "",
    }
}

fn report<'a>(member_id: i32, election: Code, peers: &'a [Peer<'a>]) -> Report<'a> {
    Report {
        token: 0,
        challenge: 0,
        cluster_id: 0,
        member_id,
        role: if member_id == 0 { local::LEADER } else { 0 },
        state: 1,
        election: election as i64,
        leadership_term_id: 3,
        commit_position: 4_000,
        recorded_position: None,
        lag: 0,
        snapshot_bytes: None,
        snapshot_position: None,
        snapshot_age_ms: None,
        roster_version: 0,
        commit_problem: 0,
        purge_problem: 0,
        limit_problem: 0,
        refuses_recordings: false,
        has_all_counters: false,
        revocations: 0,
        timer_problem: 0,
        member_problem: 0,
        history_problem: 0,
        service_version: 1,
        lowest_version: 1,
        highest_version: 1,
        missing_output_bytes: 0,
        awaited_output_bytes: 0,
        unverified_bytes: 0,
        compared_position: None,
        damaged_bytes: None,
        found_bytes: None,
        repaired_bytes: None,
        scrub_requests: None,
        scrub_requests_done: None,
        scrub_age_ms: None,
        reserved: None,
        service_lag: 0,
        free_bytes: None,
        members: peers.into(),
        version: "1.2.3",
        settings: "",
        known: &[],
        not_checked: "",
    }
}

fn status(reports: [Option<Report<'_>>; 3]) -> ClusterStatus {
    status_with_late(reports, None)
}

fn sighting(id: i32, roster_role: MemberRole, report: Option<Report<'_>>) -> Sighting<'_> {
    Sighting {
        id,
        endpoint: "h:1",
        roster_role,
        report,
        is_late: false,
        problem: None,
    }
}

fn status_with_late(reports: [Option<Report<'_>>; 3], late: Option<i32>) -> ClusterStatus {
    let sighting = |(id, report)| Sighting {
        is_late: late == Some(id),
        ..sighting(id, MemberRole::Voter, report)
    };
    ClusterStatus::of((0..).zip(reports).map(sighting).collect())
}

#[test]
fn a_member_that_only_the_leader_hears_differs_from_one_that_nobody_hears() {
    let peers = [heard(1, 4_000, 80), heard(2, 1_000, 7_000)];
    let status = status([Some(report(0, Code::Closed, &peers)), None, None]);
    assert_eq!(
        status.to_text(),
        "id  endpoint  role      term  commit  lag      contact    snapshot  version  health\n\
         0   h:1       LEADER    3     4,000   0        -          -         1.2.3    ok\n\
         1   h:1       FOLLOWER  3     -       0        80 ms ago  -         -        \
         no answer: but in contact (Java?)\n\
         2   h:1       -         -     -       3.00 kB  7 s ago    -         -        \
         unreachable\n\n\
         no voter has reported whether commits are synced to disk\n"
    );
    assert!(!status.is_healthy());
}

#[test]
fn the_last_report_of_a_member_that_nobody_hears_any_more_does_not_count() {
    for (silent_ms, health) in [(100, "ok"), (1_500, "unreachable")] {
        let peers = [heard(0, 4_000, silent_ms)];
        let reports = [
            report(0, Code::Closed, &[]),
            report(1, Code::Closed, &peers),
        ];
        let status = status_with_late([Some(reports[0]), Some(reports[1]), None], Some(0));
        assert_eq!(status.members[0].health.word, health);
    }
}

#[test]
fn a_learner_affects_the_health_of_the_cluster_only_while_it_awaits_its_promotion() {
    let with = |roster_role, answers: bool| {
        let roles = [(0, MemberRole::Voter, true), (1, roster_role, answers)];
        let sightings = roles.map(|(id, role, answers)| {
            sighting(id, role, answers.then(|| report(id, Code::Closed, &[])))
        });
        let status = ClusterStatus::of(sightings.into());
        assert_eq!(status.members[1].role, Some("LEARNER"));
        (status.members[1].health.word, status.is_healthy())
    };
    assert_eq!(with(MemberRole::Learner, true), ("ok", true));
    assert_eq!(with(MemberRole::Learner, false), ("unreachable", true));
    assert_eq!(with(MemberRole::Joining, true), ("joining", false));
}

#[test]
fn a_stall_makes_the_cluster_unhealthy_and_a_warning_does_not() {
    let of = |commit_problem, member_problem| {
        let mut reports = [0, 1, 2].map(|id| report(id, Code::Closed, &[]));
        (reports[0].commit_problem, reports[0].member_problem) = (commit_problem, member_problem);
        let status = status(reports.map(Some));
        (status.is_healthy(), status.members[0].health.to_text())
    };
    let (stall, warning) = (
        Cause::ServiceNotReading.with(1),
        Cause::DuplicateMember.with(2),
    );
    assert_eq!(of(stall.value(), 0), (false, format!("stalled: {stall}")));
    assert_eq!(
        of(0, warning.value()),
        (true, format!("warning: {warning}"))
    );
    let both = format!("stalled: {stall}; {warning}");
    assert_eq!(of(stall.value(), warning.value()), (false, both));
}

#[test]
fn a_gap_in_the_output_makes_the_cluster_unhealthy_only_while_a_member_may_fill_it() {
    let of = |awaited_output_bytes| {
        let mut reports = [0, 1, 2].map(|id| report(id, Code::Closed, &[]));
        reports[1].missing_output_bytes = 500;
        reports[1].awaited_output_bytes = awaited_output_bytes;
        let status = status(reports.map(Some));
        let health = &status.members[1].health;
        assert!(health.detail.starts_with("lacks 500 "), "{health:?}");
        (status.is_healthy(), health.word, status.fetching_output())
    };
    assert_eq!(of(500), (false, "catching up", Some(1)));
    assert_eq!(of(0), (true, "warning", None));
}

/// Returns the lines below the table, for members that report these settings.
fn below_table(settings: [&str; 3]) -> String {
    let reports = [0, 1, 2].map(|id| Report {
        settings: settings[id as usize],
        ..report(id, Code::Closed, &[])
    });
    let status = status(reports.map(Some));
    assert!(status.is_healthy());
    let text = status.to_text_within(1);
    text.split_once("\n\n").unwrap().1.to_owned()
}

#[test]
fn commits_count_as_synced_only_if_every_voter_reports_that() {
    let [none, data, all] = [0, 1, 2].map(|it| format!("archive.file_sync_level={it}\n"));
    for (settings, line) in [
        ([&*data, &data, &all], "commits are synced to disk"),
        (
            [&*none, &none, &none],
            "commits are not synced to disk (archive.file_sync_level is 0)",
        ),
        (
            [&*data, &data, &none],
            "commits are not synced to disk on member 2 (archive.file_sync_level is 0)",
        ),
        (
            ["", &none, &none],
            "commits are not synced to disk on members 1, 2 (archive.file_sync_level is 0)",
        ),
        (
            [&*data, "", &data],
            "commits are synced to disk on members 0, 2; that is unknown for member 1",
        ),
        (
            ["", "archive.file_sync_level=x", "="],
            "no voter has reported whether commits are synced to disk",
        ),
    ] {
        assert_eq!(below_table(settings).lines().next(), Some(line));
    }
}

#[test]
fn a_setting_is_compared_among_the_members_that_report_it() {
    let text = below_table(["a=1\nb=\nnew=1\n", "a=1\nb=\x1b[2J\n", "b=\n"]);
    let warnings: Vec<_> = text.lines().skip(1).collect();
    assert_eq!(
        warnings,
        ["warning: b differs: empty on members 0, 2 and  [2J on member 1"]
    );
}

#[test]
fn a_learner_that_does_not_sync_is_a_warning_but_commits_stay_synced() {
    let members = [(0, MemberRole::Voter, "1"), (1, MemberRole::Learner, "0")];
    let texts = members.map(|(.., level)| format!("archive.file_sync_level={level}"));
    let sightings = members.map(|(id, role, _)| {
        let mut report = report(id, Code::Closed, &[]);
        report.settings = &texts[id as usize];
        sighting(id, role, Some(report))
    });
    let status = ClusterStatus::of(sightings.into());
    let differs = "archive.file_sync_level differs: 0 on member 1 and 1 on member 0";
    let end = format!("\ncommits are synced to disk\nwarning: {differs}\n");
    assert!(status.to_text().ends_with(&end), "{}", status.to_text());
    assert_eq!(status.safety.warnings_of(0), differs);
    assert_eq!(status.safety.warnings_of(1), differs);
}

#[test]
fn a_narrow_table_keeps_the_health_column() {
    let status = status([Some(report(0, Code::Closed, &[])), None, None]);
    let width = status.to_text().lines().map(str::len).max().unwrap();
    assert_eq!(status.to_text_within(width), status.to_text());
    for (width, end) in [(width - 1, "snapshot  health"), (1, "contact  health")] {
        let text = status.to_text_within(width);
        assert!(text.lines().next().unwrap().ends_with(end), "{text}");
        assert!(text.lines().nth(1).unwrap().ends_with(" ok"), "{text}");
    }
}

#[test]
fn a_member_shows_how_far_it_has_copied_the_snapshot_and_the_log() {
    let copying = |id| Report {
        commit_position: 0,
        ..report(id, Code::FollowerLogReplication, &[])
    };
    let (mut one, mut other) = (copying(1), copying(2));
    (one.snapshot_bytes, other.recorded_position) = (Some(2_500_000), Some(1_000));
    let status = status([Some(report(0, Code::Closed, &[])), Some(one), Some(other)]);
    assert_eq!(
        status.summary(),
        "member 1 (installing snapshot: 2.50 MB so far), \
         member 2 (catching up: 25%, 3.00 kB to go)"
    );
}

#[test]
fn a_progress_of_zero_has_its_unit() {
    let taking = Report {
        snapshot_bytes: Some(0),
        ..report(0, Code::Closed, &[])
    };
    let text = status([Some(taking), None, None]).to_text();
    assert!(text.contains("taking snapshot: 0 bytes so far"), "{text}");
    assert_eq!(progress(64, Some(64)), "100%, 0 bytes to go");
}

#[test]
fn followers_name_a_silent_leader_only_while_they_hear_it() {
    for (silent_ms, leader) in [(100, Some(0)), (5_000, None)] {
        let peers = [heard(0, 4_000, silent_ms)];
        let status = status([None, Some(report(1, Code::Closed, &peers)), None]);
        assert_eq!(status.leader(), leader);
        assert_eq!(status.members[1].health.is_healthy(), leader.is_some());
    }
}

#[test]
fn a_deposed_leader_appears_to_lead_until_its_successor_has_reported() {
    let deposed = Some(report(0, Code::Closed, &[]));
    let successor = Report {
        role: local::LEADER,
        leadership_term_id: 4,
        ..report(1, Code::Closed, &[])
    };
    let first = status([deposed, None, None]);
    assert_eq!((first.leader(), first.has_report_of(1)), (Some(0), false));
    let later = status([deposed, Some(successor), None]);
    assert_eq!((later.leader(), later.has_report_of(1)), (Some(1), true));
    assert!(!later.members[0].health.is_healthy());
}

#[test]
fn every_node_of_a_cluster_that_lacks_its_init_says_so() {
    let outside = |id| {
        [Peer {
            roster_role: MemberRole::Outside as i32,
            leads: false,
            ..heard(id, 0, 0)
        }]
    };
    let own = [outside(0), outside(1), outside(2)];
    let reports = [0, 1, 2].map(|id| Report {
        role: 0,
        ..report(id, Code::Canvass, &own[id as usize])
    });
    let text = status(reports.map(Some)).to_text();
    assert_eq!(
        text.matches("needs membership.founder").count(),
        3,
        "{text}"
    );
}

#[test]
fn damage_is_a_warning_and_the_last_scrub_has_a_column() {
    let damaged = Report {
        damaged_bytes: Some(1_000),
        found_bytes: Some(3_000),
        repaired_bytes: Some(2_000),
        scrub_requests: Some(0),
        scrub_requests_done: Some(0),
        scrub_age_ms: Some(5_000),
        ..report(0, Code::Closed, &[])
    };
    let status = status([Some(damaged), None, None]);
    let text = status.to_text();
    let expected = "5 s ago (3.00 kB found, 2.00 kB repaired)  1.2.3    warning: 1.00 kB damaged";
    assert!(text.contains(expected), "{text}");
    assert!(status.members[0].health.is_healthy());
}

#[test]
fn the_status_advises_founding_a_cluster_only_if_no_member_has_a_roster() {
    let own = [Peer {
        roster_role: MemberRole::Outside as i32,
        ..heard(1, 0, 0)
    }];
    for (roster_version, all_answer, is_advised) in
        [(0, true, true), (0, false, false), (5, true, false)]
    {
        let other = Report {
            roster_version,
            ..report(2, Code::Canvass, &[])
        };
        let first = all_answer.then(|| report(0, Code::Canvass, &[]));
        let status = status([first, Some(report(1, Code::Canvass, &own)), Some(other)]);
        assert_eq!(status.to_text().contains("membership.founder"), is_advised);
    }
}

#[test]
fn a_member_of_another_cluster_than_the_leaders_is_named() {
    let known = [0xa, 0xb, 0].map(|identity| known(identity, &[], &[]));
    let reports = [0, 1, 2].map(|id| Report {
        known: &known[id as usize],
        ..report(id, Code::Closed, &[])
    });
    let healths: Vec<_> = (status(reports.map(Some)).members.iter())
        .map(|it| it.health.to_text())
        .collect();
    let other =
        "other cluster: it belongs to cluster 000000000000000b, and the leader to 000000000000000a";
    assert_eq!(healths, ["ok", other, "ok"]);
}

fn known(identity: i64, phases: &[KnownPhase], backups: &[KnownBackup<'_>]) -> Vec<u8> {
    let (phases, backups) = (phases.into(), backups.into());
    let known = KnownNodes {
        identity,
        member_id: 0,
        phases,
        backups,
    };
    known.to_vec()
}

#[test]
fn a_member_is_healthy_only_once_its_service_has_caught_up() {
    let mut reports = [Code::Closed, Code::Init, Code::Closed].map(|it| report(0, it, &[]));
    for (id, service_lag) in [(1, LOADING), (2, 2_500_000)] {
        reports[id] = Report {
            service_lag,
            member_id: id as i32,
            role: 0,
            ..reports[id]
        };
    }
    assert_eq!(
        status(reports.map(Some)).summary(),
        "member 1 (loading snapshot), member 2 (catching up: its service has 2.50 MB to apply)"
    );
}

#[test]
fn a_member_that_is_too_busy_to_answer_is_not_taken_for_java() {
    let peers = [heard(1, 4_000, 80), heard(2, 4_000, 80)];
    let (member_id, phase) = (1, Phase::Replaying as i32);
    let known = known(0, &[KnownPhase { member_id, phase }], &[]);
    let leader = Report {
        known: &known,
        roster_version: 1,
        ..report(0, Code::Closed, &peers)
    };
    assert_eq!(
        status([Some(leader), None, None]).summary(),
        "member 1 (no answer: but in contact, and replaying), member 2 (no answer: but in contact)"
    );
}

#[test]
fn each_backup_has_one_line_from_its_latest_query() {
    let backup = |host, backup_id: Option<i64>, age_ms, free_bytes| KnownBackup {
        age_ms,
        backup_id,
        lag: backup_id.map(|_| age_ms),
        free_bytes,
        revocations: None,
        host,
    };
    let lists = [
        vec![
            backup("a", Some(1), 9_000, None),
            backup("java\x1b", None, 600_000, None),
        ],
        vec![
            backup("a", Some(1), 4_000, Some(0)),
            backup("a", Some(2), 0, None),
        ],
        vec![
            backup("a", None, 14_000, None),
            backup("c", Some(1), 30_000, None),
            KnownBackup {
                lag: None,
                ..backup("b", Some(1), 0, None)
            },
        ],
    ];
    let lists = lists.map(|it| known(0, &[], &it));
    let status = status([0, 1, 2].map(|id| {
        Some(Report {
            known: &lists[id as usize],
            ..report(id, Code::Closed, &[])
        })
    }));
    let text = status.to_text();
    let end = "\nbackup on a: lag 4.00 kB, contact 4 s ago; its disk is full (0 free)\n\
               backup on a: lag 0, contact 0 ms ago\n\
               backup on b: lag unknown, contact 0 ms ago; it does not copy the log. If that lasts, its own log says why\n\
               backup on c: lag 30.0 kB, contact 30 s ago; it has gone silent, so check its process and its network\n\
               backup on java : lag unknown, contact 10 min ago\n";
    assert!(
        text.ends_with(end) && text.matches("backup on").count() == 5,
        "{text}"
    );
    assert!(status.is_healthy());
}
