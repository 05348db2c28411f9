//! Starts scrubs, and waits for their results.

use std::{path::Path, thread, time::Duration};

use taranis_runtime::clock::Now;
use taranis_transport::counters::type_id;

use super::remote::Wait;
use crate::admin::{
    local::{
        OperatorError, View,
        integrity::{Integrity, NO_CHECKSUMS},
    },
    output::{Progress, Table},
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long a repair may take after the end of the scrub, and how long a node may be silent.
const GRACE: Duration = Duration::from_secs(10);

/// The requested scrub of one node.
pub(super) struct PendingScrub {
    member_id: Option<i32>,
    latest: Option<Integrity>,
    silence: Wait,
    repair: Option<Wait>,
    /// A word that scripts may rely on, and details for people.
    result: Option<(&'static str, String)>,
}

impl PendingScrub {
    /// `failure` is the reason why the scrub has not begun, if it has not.
    pub(super) fn new(member_id: Option<i32>, failure: Option<String>) -> Self {
        Self {
            member_id,
            latest: None,
            silence: Wait::of(GRACE),
            repair: None,
            result: failure.map(|why| ("failed", why)),
        }
    }

    /// Takes figures from after the request, and returns whether there is a result.
    pub(super) fn poll(&mut self, figures: Option<Integrity>, wait: Wait) -> bool {
        if self.result.is_some() {
            return true;
        }
        if figures.is_some() {
            (self.latest, self.silence) = (figures, Wait::of(GRACE));
        }
        self.result = match figures {
            Some(it) if it.requests == 0 => Some(("failed", "it has restarted".into())),
            // A later request restarts the pass, so all requests end together.
            Some(it) if it.requests_done >= it.requests => match it.problem() {
                None => Some(("ok", it.unverified_text().unwrap_or_default())),
                Some(problem) => {
                    let repair = self.repair.get_or_insert_with(|| Wait::of(GRACE));
                    (repair.is_over() || wait.is_over()).then_some(("damaged", problem))
                }
            },
            _ if self.silence.is_over() => Some(("failed", "it has stopped answering".into())),
            _ if wait.is_over() => Some(("running", "the scrub goes on after the timeout".into())),
            _ => None,
        };
        self.result.is_some()
    }
}

/// Returns a row for each scrub, and whether all have ended and left no damage.
pub(super) fn results(scrubs: impl IntoIterator<Item = PendingScrub>) -> (Table, bool) {
    let scrubs: Vec<_> = scrubs.into_iter().collect();
    let result = |it: &PendingScrub| it.result.clone().unwrap_or_default();
    let table = Table::of(&scrubs)
        .column("id", |it| it.member_id)
        .column("found_bytes", |it| Some(it.latest?.found))
        .column("repaired_bytes", |it| Some(it.latest?.repaired))
        .column("damaged_bytes", |it| Some(it.latest?.damaged))
        .column("result", |it| result(it).0)
        .column("detail", |it| result(it).1)
        .build();
    (table, scrubs.iter().all(|it| result(it).0 == "ok"))
}

/// Scrubs the archive of the member or backup on a driver. Returns the result, and whether the
/// scrub has ended and left no damage.
///
/// # Errors
/// [`OperatorError`] if no such node runs there.
pub fn scrub_node(
    aeron_dir: &Path,
    cluster_id: Option<i32>,
    timeout: Duration,
) -> Result<(Table, bool), OperatorError> {
    let open_as = |state| View::open(state, aeron_dir, cluster_id);
    // Each poll opens the counters again, to notice a node that was killed or restarted.
    let open =
        || open_as(type_id::CONSENSUS_MODULE_STATE).or_else(|_| open_as(type_id::BACKUP_STATE));
    let has_begun = open()?.archive().is_some_and(|it| it.request_scrub());
    let mut scrub = PendingScrub::new(None, (!has_begun).then(|| NO_CHECKSUMS.to_owned()));
    let (wait, mut progress) = (Wait::of(timeout), Progress::start());
    let read = || open().ok()?.archive()?.integrity(Now::read().epoch_ms());
    while !scrub.poll(read(), wait) {
        progress.update(|| "SCRUB is in progress".to_owned());
        thread::park_timeout(POLL_INTERVAL);
    }
    Ok(results([scrub]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scrub_says_how_much_it_could_not_verify() {
        let figures = Integrity {
            unverified: 96,
            requests: 1,
            requests_done: 1,
            ..Integrity::default()
        };
        let mut scrub = PendingScrub::new(None, None);
        assert!(scrub.poll(Some(figures), Wait::of(Duration::MAX)));
        let detail = "96 bytes have no checksums, and are not verified";
        assert_eq!(scrub.result, Some(("ok", detail.to_owned())));
    }

    #[test]
    fn only_a_scrub_that_has_ended_without_damage_succeeds() {
        for (requests, requests_done, damaged, ends_early, word) in [
            (2, 2, 0, true, "ok"),
            (2, 2, 512, false, "damaged"),
            (2, 1, 0, false, "running"),
            (0, 0, 0, true, "failed"),
        ] {
            let figures = Some(Integrity {
                damaged,
                requests,
                requests_done,
                ..Integrity::default()
            });
            let mut scrub = PendingScrub::new(None, None);
            assert_eq!(scrub.poll(figures, Wait::of(Duration::MAX)), ends_early);
            assert!(scrub.poll(figures, Wait::of_ns(-1)));
            assert_eq!(scrub.result.as_ref().map(|it| it.0), Some(word));
            assert_eq!(results([scrub]).1, word == "ok");
        }
    }
}
