//! Checks `cluster.max_sessions` against what the member's driver can serve.
//!
//! The check assumes ordinary clients: each has an ingress publication and an egress endpoint of
//! its own.

use taranis_runtime::{config::ConfigError, io::net::SOCKETS_PER_AGENT};
use taranis_transport::{
    cnc::layout::COUNTER_VALUE_LENGTH,
    driver::DriverSettings,
    uri::{ChannelUri, keys},
};

use crate::module::ModuleContext;

/// Up to this number of sessions, a shortage causes only a warning. Earlier versions could serve
/// that many, and a member that ran with such a setting must still start after an upgrade.
const ALWAYS_ACCEPTED: u64 = 1_024;

/// The number of counters that one UDP session uses: 2 for its egress endpoint, 6 for its
/// publication and 4 for its ingress image.
const COUNTERS_PER_UDP_SESSION: u64 = 12;
/// The number of counters that a session with two IPC streams uses. No session with its own streams
/// uses fewer.
const COUNTERS_PER_IPC_SESSION: u64 = 6;

// The resources reserved for the member itself: consensus, the log, replays and the archive.
const OWN_SOCKETS: u64 = 192;
const OWN_FILES: u64 = 128;
const OWN_COUNTERS: u64 = 512;

/// How many sessions one resource is enough for.
struct Capacity {
    sessions: u64,
    reason: String,
}

/// Refuses a `max_sessions` that the driver cannot serve, or only warns of it up to
/// `ALWAYS_ACCEPTED`. `open_files` is the process's hard limit of open files.
pub(crate) fn check(
    module: &ModuleContext,
    driver: &DriverSettings,
    open_files: u64,
) -> Result<(), ConfigError> {
    let wanted = module.max_sessions as u64;
    let scarcest = capacities(module, driver, open_files)
        .into_iter()
        .min_by_key(|capacity| capacity.sessions);
    let Some(Capacity { sessions, reason }) = scarcest.filter(|it| it.sessions < wanted) else {
        return Ok(());
    };
    if wanted <= ALWAYS_ACCEPTED {
        tracing::warn!(
            "cluster.max_sessions is {wanted}, but only about {sessions} sessions can be served, \
             because {reason}"
        );
        return Ok(());
    }
    Err(ConfigError::Contradiction(format!(
        "cluster.max_sessions=`{wanted}` is invalid; expected at most {sessions}, \
         because {reason}"
    )))
}

fn capacities(module: &ModuleContext, driver: &DriverSettings, open_files: u64) -> Vec<Capacity> {
    let needs_sockets = needs_socket_per_session(module);
    let length = driver.counters_buffer_length;
    let counters = length.0 / COUNTER_VALUE_LENGTH as u64;
    let per_session = if needs_sockets {
        COUNTERS_PER_UDP_SESSION
    } else {
        COUNTERS_PER_IPC_SESSION
    };
    let mut capacities = vec![Capacity {
        sessions: counters.saturating_sub(OWN_COUNTERS) / per_session,
        reason: format!(
            "each session takes {per_session} counters, and \
             driver.counters_buffer_length=`{length}` holds {counters}"
        ),
    }];
    if needs_sockets {
        capacities.push(Capacity {
            sessions: u64::from(SOCKETS_PER_AGENT) - OWN_SOCKETS,
            reason: format!(
                "each session takes a socket, and a driver sends on at most {SOCKETS_PER_AGENT}"
            ),
        });
        capacities.push(Capacity {
            sessions: open_files.saturating_sub(OWN_FILES),
            reason: format!(
                "each session takes a socket, and the hard limit of open files (ulimit -Hn) is \
                 {open_files}"
            ),
        });
    }
    capacities
}

/// Returns whether each session needs a socket of its own. It does not if clients may use IPC, or
/// if the member answers all of them through one endpoint.
fn needs_socket_per_session(module: &ModuleContext) -> bool {
    let shares_endpoint = ChannelUri::parse(&module.egress_channel)
        .is_ok_and(|egress| egress.contains(keys::ENDPOINT) || egress.contains(keys::CONTROL));
    let allows_ipc = module.ingress_ipc_allowed || module.ingress_channel.starts_with("aeron:ipc");
    !allows_ipc && !shares_endpoint
}

#[cfg(test)]
mod tests {
    use taranis_runtime::config::Settings as _;

    use super::*;

    /// Returns the text of the refusal, if there is one.
    fn refusal(cluster: &[(&str, &str)], counters: &str, open_files: u64) -> Option<String> {
        let (mut module, mut driver) = (ModuleContext::default(), DriverSettings::default());
        for (key, value) in cluster {
            module.set(key, value).unwrap();
        }
        driver.set("counters_buffer_length", counters).unwrap();
        Some(check(&module, &driver, open_files).err()?.to_string())
    }

    #[test]
    fn the_scarcest_resource_is_named_and_the_number_that_it_allows_is_accepted() {
        for (counters, open_files, allowed, resource) in [
            ("8m", 65_536, 5_418, "driver.counters_buffer_length=`8m`"),
            ("64m", 65_536, 8_000, "at most 8192"),
            ("8m", 4_096, 3_968, "(ulimit -Hn) is 4096"),
        ] {
            let with = |sessions: u64| {
                let sessions = sessions.to_string();
                refusal(&[("max_sessions", &sessions)], counters, open_files)
            };
            assert_eq!(with(allowed), None);
            let text = with(allowed + 1).unwrap();
            let start = format!(
                "cluster.max_sessions=`{}` is invalid; expected at most {allowed}, because",
                allowed + 1
            );
            assert!(
                text.starts_with(&start) && text.contains(resource),
                "{text}"
            );
        }
    }

    #[test]
    fn a_number_that_earlier_versions_could_serve_is_never_refused() {
        assert_eq!(refusal(&[("max_sessions", "1024")], "1m", 256), None);
        assert!(refusal(&[("max_sessions", "1025")], "1m", 256).is_some());
    }

    #[test]
    fn sessions_without_a_socket_of_their_own_are_limited_only_by_counters() {
        for shared in [
            ("ingress_ipc_allowed", "true"),
            ("ingress_channel", "aeron:ipc"),
            (
                "egress_channel",
                "aeron:udp?control=a:1|control-mode=response",
            ),
        ] {
            let cluster = [("max_sessions", "20000"), shared];
            assert_eq!(refusal(&cluster, "64m", 1_024), None);
            assert!(refusal(&cluster, "8m", 1_024).is_some());
        }
    }
}
