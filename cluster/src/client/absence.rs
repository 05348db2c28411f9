//! Says why a client waits for a session. A poll returns no error for that, and a blocking call only
//! after its timeout.

use std::io::{self, Write as _};

use taranis_runtime::clock::Now;

use super::{context::ClusterContext, machine::Machine};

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
        } else if let Some(text) = self.warning(machine.context_and_refusal(), now.mono_ns) {
            if self.prints && !tracing::enabled!(tracing::Level::WARN) {
                // Nothing can be done about a closed standard error.
                let _ = writeln!(io::stderr(), "taranis: {text}");
            }
            tracing::warn!("{text}");
        }
    }

    #[cold]
    fn warning(
        &mut self,
        (context, refusal): (&ClusterContext, Option<&str>),
        now_ns: i64,
    ) -> Option<String> {
        let first_ns = now_ns.saturating_add(FIRST_WARNING_NS);
        let (since_ns, due_ns) = self.times_ns.get_or_insert((now_ns, first_ns));
        if now_ns < *due_ns {
            return None;
        }
        *due_ns = now_ns.saturating_add(WARNING_INTERVAL_NS);
        let members = match &*context.ingress_endpoints {
            "" => &context.ingress_channel,
            endpoints => endpoints,
        };
        // Any other refusal ends the attempts.
        let advice = match refusal {
            Some(reason) => &format!(
                "The leader refuses it: {}. Close other clients, or raise cluster.max_sessions",
                reason.escape_debug()
            ),
            None => {
                "Check that a majority of its members runs, and that they can reach this machine. If they \
                 encrypt, this client needs its key and theirs, as the TARANIS_ENCRYPTION variables name them"
            }
        };
        Some(format!(
            "the cluster at {} has not opened a session for {} s, and this client keeps trying. {advice}",
            members.escape_debug(),
            (now_ns - *since_ns) / 1_000_000_000
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_wait_is_explained_after_five_seconds_and_then_once_per_minute() {
        let (mut absence, context) = (Absence::default(), ClusterContext::new("0=a:1"));
        let warnings =
            (0..130).filter_map(|it| absence.warning((&context, None), it * 1_000_000_000));
        let warnings: Vec<_> = warnings.collect();
        assert_eq!(warnings.len(), 3);
        for (warning, seconds) in warnings.iter().zip([5, 65, 125]) {
            let start = format!("the cluster at 0=a:1 has not opened a session for {seconds} s");
            assert!(warning.starts_with(&start), "{warning}");
        }
    }

    #[test]
    fn a_refusal_is_named_in_place_of_the_network_and_the_keys() {
        let (mut absence, context) = (Absence::default(), ClusterContext::new("0=a:1"));
        let refused = (&context, Some("concurrent session limit"));
        assert_eq!(absence.warning(refused, 0), None);
        let warning = absence.warning(refused, FIRST_WARNING_NS).unwrap();
        assert!(
            warning.contains("session limit") && !warning.contains("key"),
            "{warning}"
        );
    }
}
