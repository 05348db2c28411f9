//! Says why a client waits for a session. A poll returns no error for that, and a blocking call only
//! after its timeout.

use std::io::{self, Write as _};

use taranis_runtime::clock::Now;

use super::{error::likely_causes, machine::Machine};

/// How long a client waits before its first warning, and between later ones.
const FIRST_WARNING_NS: i64 = 5_000_000_000;
const WARNING_INTERVAL_NS: i64 = 60_000_000_000;

/// The time for which a client has had no session.
#[derive(Debug, Default)]
pub(super) struct Absence {
    /// When it began, and when the next warning is due.
    times_ns: Option<(i64, i64)>,
    /// Whether a warning goes to the standard error of a program that has no subscriber for it.
    pub(super) prints: bool,
}

impl Absence {
    #[inline]
    pub(super) fn on_poll(&mut self, machine: &mut Machine, now: Now) {
        if machine.session().is_some() {
            self.times_ns = None;
        } else if let Some(seconds) = self.warning_due(now.mono_ns) {
            let text = warning(machine, seconds);
            if self.prints && !tracing::enabled!(tracing::Level::WARN) {
                // Nothing can be done about a closed standard error.
                let _ = writeln!(io::stderr(), "taranis: {text}");
            }
            tracing::warn!("{text}");
        }
    }

    /// Returns the seconds of the wait, if a warning is due.
    #[cold]
    fn warning_due(&mut self, now_ns: i64) -> Option<i64> {
        let first_ns = now_ns.saturating_add(FIRST_WARNING_NS);
        let (since_ns, due_ns) = self.times_ns.get_or_insert((now_ns, first_ns));
        if now_ns < *due_ns {
            return None;
        }
        *due_ns = now_ns.saturating_add(WARNING_INTERVAL_NS);
        Some((now_ns - *since_ns) / 1_000_000_000)
    }
}

#[cold]
fn warning(machine: &mut Machine, seconds: i64) -> String {
    let step = machine.waiting_for();
    let advice = advice(machine.refusal(), step);
    let members = match &*machine.context().ingress_endpoints {
        "" => &machine.context().ingress_channel,
        endpoints => endpoints,
    };
    format!(
        "the cluster at {} has not opened a session for {seconds} s, and this client keeps trying{advice}",
        members.escape_debug(),
    )
}

fn advice(refusal: Option<&str>, step: Option<&str>) -> String {
    match (refusal, step) {
        // Any other refusal ends the attempts.
        (Some(reason), _) => format!(
            ". The leader refuses it: {}. Close other clients, or raise cluster.max_sessions",
            reason.escape_debug()
        ),
        (None, Some(step)) => format!(". It is {step}{}", likely_causes(step)),
        (None, None) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::error::{AWAITING_LEADER, AWAITING_MEMBER, AWAITING_SESSION};

    #[test]
    fn a_long_wait_is_explained_after_five_seconds_and_then_once_per_minute() {
        let mut absence = Absence::default();
        let warnings = (0..130).filter_map(|it| absence.warning_due(it * 1_000_000_000));
        assert_eq!(warnings.collect::<Vec<_>>(), [5, 65, 125]);
    }

    #[test]
    fn a_refusal_is_named_in_place_of_the_network_and_the_keys() {
        let advice = advice(Some("concurrent session limit"), Some(AWAITING_MEMBER));
        assert!(
            advice.contains("session limit") && !advice.contains("key"),
            "{advice}"
        );
    }

    #[test]
    fn keys_are_in_doubt_only_until_a_member_is_reached() {
        let steps = [AWAITING_MEMBER, AWAITING_SESSION, AWAITING_LEADER];
        let doubts = steps.map(|it| advice(None, Some(it)).contains("key"));
        assert_eq!(doubts, [true, false, false]);
    }
}
