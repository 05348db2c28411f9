//! One test for each saved plan. Each plan has failed once, and must pass.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use taranis_sim::{plan::Plan, scenario::run_plan};

use crate::auction::Auction;

/// About twice as many as the busiest plan needs.
const ROUNDS_PER_MS_MAX: u64 = 50;

/// Declares a test for each plan. Its name is that of the file, with underscores for hyphens.
macro_rules! plans {
    ($($name:ident,)*) => {
        const TESTS: &[&str] = &[$(stringify!($name)),*];
        $(
            #[test]
            fn $name() {
                assert_passes(&stringify!($name).replace('_', "-"));
            }
        )*
    };
}

plans! {
    answered_orders_are_rolled_back,
    archive_returns_with_two_logs,
    backup_asks_for_a_lost_history,
    backup_begins_a_copy_in_a_later_term,
    backup_is_copied_with_a_torn_frame,
    blocking_service_idles_in_a_callback,
    candidate_reaches_one_of_five,
    consumer_meets_another_cluster,
    damage_drops_output,
    damage_in_a_kept_recording,
    damaged_output_holds_the_log,
    damaged_tail_fires_no_timer_twice,
    damaged_tail_is_compared,
    departed_leader_hears_its_service,
    disk_fills_as_a_node_starts,
    emptied_segments_return,
    failed_checksums_are_stored_later,
    failed_starts_forget_the_owner,
    first_recording_on_a_full_disk,
    first_recording_without_a_service,
    flood_begins_in_a_snapshot,
    flood_fills_a_window_of_cheap_messages,
    flood_follows_a_burst,
    flood_follows_a_power_cut,
    flood_waits_through_a_snapshot,
    followers_just_within_half_a_term,
    foreign_disk_meets_a_new_cluster,
    former_log_is_not_accounted_for,
    gaps_of_an_outage_are_repaired_together,
    gateway_meets_another_cluster,
    grown_founder_loses_its_disk,
    heartbeat_beyond_a_stale_window,
    held_back_canvass_deposes_no_leader,
    hung_disk_with_full_windows,
    hung_service_leads,
    identity_files_are_removed,
    impaired_members_count_as_harmed,
    install_drops_output,
    install_finds_a_late_orphan,
    install_finds_an_active_orphan,
    install_on_a_full_disk,
    interrupted_copy_is_not_leaked,
    interrupted_snapshot_loses_its_channel,
    invalid_header_hides_the_third_copy,
    kill_follows_the_first_election,
    kill_then_power_cut_keeps_the_log,
    late_follower_has_longest_log,
    late_follower_wins,
    late_service_holds_a_replay,
    leader_is_repaired_before_a_cut_in_the_sector,
    leader_is_repaired_before_followers_cut,
    leader_lost_during_a_comparison,
    leader_waits_for_a_receiver,
    lone_candidate_returns,
    long_datagrams_among_five,
    long_datagrams_of_leader,
    long_datagrams_reach_no_follower_that_catches_up,
    long_datagrams_reach_no_follower_that_is_behind,
    long_datagrams_reach_no_follower_that_replicates,
    longest_log_reaches_nobody,
    lost_request_for_a_setup,
    lost_segment_costs_the_vote,
    member_goes_on_before_its_archive_returns,
    members_offer_unloadable_snapshots,
    needed_follower_is_overrun,
    new_disk_before_an_identity,
    old_messages_depose_no_leader,
    older_checksum_files_return,
    older_segments_of_a_backup,
    output_alias_is_restored,
    power_cut_during_a_truncation,
    queries_follow_a_name,
    redirects_are_paced,
    refused_candidate_returns,
    request_meets_a_foreign_roster,
    roster_mode_begins_as_an_archive_returns,
    roster_then_restart,
    service_starts_beside_a_dead_node,
    session_id_repeats_after_a_total_loss,
    short_segment_cuts_a_frame,
    sick_leader_does_not_hear_a_voter,
    sick_leader_lacks_a_link,
    sick_leader_stays,
    single_member_keeps_a_torn_frame,
    stopping_leader_shows_its_old_term,
    swapped_addresses_mute_a_candidate,
    synced_log_survives_damage_and_power_cuts,
    torn_frame_follows_the_last_checksum,
    torn_frame_is_cut,
    torn_write_in_a_copied_segment,
    trimmed_founder_loses_its_disk,
    truncation_in_a_deleted_segment,
    unreadable_page_is_found_whole,
    unreadable_tail_is_repaired,
    wiped_member_is_replaced,
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sim/plans")
}

#[test]
fn every_saved_plan_has_a_test() {
    let files = fs::read_dir(folder()).unwrap();
    let files: BTreeSet<_> = files.map(|it| it.unwrap().file_name()).collect();
    let tested = TESTS.iter().map(|name| name.replace('_', "-") + ".plan");
    let tested: BTreeSet<_> = tested.map(Into::into).collect();
    let untested: Vec<_> = files.difference(&tested).collect();
    assert!(untested.is_empty(), "add {untested:?} to `plans!`");
}

/// Returns the kinds of fault that a report of coverage shows as skipped, and whether each has also begun.
fn skipped_kinds(report: &str) -> impl Iterator<Item = (&str, bool)> {
    report.lines().filter_map(
        |line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [kind, begun, skipped, _, _] if skipped.parse().is_ok_and(|it: u64| it > 0) => {
                Some((kind, begun != "0"))
            }
            _ => None,
        },
    )
}

/// Runs a plan that must pass, and returns its report of coverage and its virtual milliseconds.
fn report_of(name: &str, text: &str) -> (String, u64) {
    let plan = Plan::parse(name, text).unwrap();
    let (outcome, coverage) = run_plan(&plan, || Box::new(Auction::new()), None);
    let took_ms = outcome.unwrap_or_else(|it| panic!("{name}: {it}")).took_ns / 1_000_000;
    (coverage.to_string(), took_ms)
}

/// A plan must keep the settings with which it has failed, even if a default changes.
fn assert_names_its_settings(name: &str, text: &str) {
    let whole = Plan::parse(name, text).unwrap().to_string();
    for setting in whole.lines().filter(|it| !it.starts_with("at ")) {
        let key = setting.split(' ').next();
        let is_named = text.lines().any(|line| line.split(' ').next() == key);
        assert!(is_named, "{name} needs the line `{setting}`");
    }
}

/// A change of timing or of the budget can make a run skip the fault that its plan was saved for.
fn assert_passes(name: &str) {
    let text = fs::read_to_string(folder().join(format!("{name}.plan"))).unwrap();
    assert_names_its_settings(name, &text);
    let (report, took_ms) = report_of(name, &text);
    let rounds = report
        .lines()
        .find_map(|it| it.strip_suffix(" rounds of duty cycles ran."));
    let rate = rounds.unwrap().parse::<u64>().unwrap() / took_ms;
    assert!(
        rate <= ROUNDS_PER_MS_MAX,
        "{name}: a thread spins, with {rate} rounds per ms"
    );
    for (kind, has_begun) in skipped_kinds(&report) {
        let all = format!("# The run may skip `{kind}`.");
        let some = format!("# The run may skip some of `{kind}`.");
        let comment = if has_begun { &some } else { &all };
        assert!(
            text.contains(comment) || text.contains(&all),
            "{name} skips `{kind}`. Adjust it, or add: {comment}"
        );
    }
}

/// The service would otherwise wait for its driver timeout of 10 s, and the fault would last as long.
#[test]
fn a_callback_that_waits_for_a_killed_or_paused_node_does_not_hold_up_the_run() {
    for kind in ["kill", "pause"] {
        let plan = format!(
            "voters 1\nbids 20\nfeatures service-processes\n\
             at 100ms power-cut node0 for 50ms\nat 101ms slow-disk node0 for 200ms\n\
             at 250ms hung-service node0 for 300ms\nat 450ms {kind} node0 for 300ms"
        );
        let (_, took_ms) = report_of(kind, &plan);
        assert!(took_ms < 5_000, "{kind}: {took_ms} ms");
    }
}

/// The budget allows no majority to lose its disks.
#[test]
fn a_skipped_fault_is_noticed() {
    let (report, _) = report_of(
        "wipes",
        "bids 100\nat 500ms wipe leader+1 for 200ms\nat 500ms wipe leader+2 for 200ms",
    );
    assert_eq!(Vec::from_iter(skipped_kinds(&report)), [("wipe", true)]);
}
