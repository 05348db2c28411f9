//! The predefined thread layouts, looked up by name.

use super::{Layout, ThreadSpec};
use crate::idle::IdleStrategy;

/// The idle strategy of threads for blocking operations (spec 01 §2.4: `sleep-ns`, 1 ms).
const BLOCKING_OPS_IDLE: IdleStrategy = IdleStrategy::Sleeping { park_ns: 1_000_000 };

impl Layout {
    /// Returns a predefined layout: one of Aeron's threading modes (`dedicated`, `shared-network`
    /// or `shared`), extended to all agents of a node, or `one-core`, which runs everything on
    /// one thread.
    ///
    /// `idle` applies to all threads except those for blocking work. Log buffer creation, DNS
    /// lookups and fsyncs have their own threads even in `shared`, so a slow DNS server or disk
    /// stalls the whole node only with `one-core`.
    pub fn named(name: &str, idle: IdleStrategy) -> Option<Self> {
        let with_idle = |name: &str, roles: &[&str]| thread(name, roles, idle);
        let blocking_ops = || thread("aeron-md-nra", &["chores", "signals*"], BLOCKING_OPS_IDLE);
        let helper = |name, role| thread(name, &[role], BLOCKING_OPS_IDLE);
        let resolver = || helper("name-resolver", "resolver");
        let flushes = || thread("flushes", &["flushes", "marks"], IdleStrategy::BACKOFF);
        let mut threads = match name.to_ascii_lowercase().replace('_', "-").as_str() {
            "dedicated" => vec![
                blocking_ops(),
                resolver(),
                with_idle("conductor", &["conductor"]),
                with_idle("sender", &["sender"]),
                with_idle("receiver", &["receiver"]),
                flushes(),
                with_idle("archive", &["archive-*"]),
                with_idle("consensus", &["consensus*"]),
                with_idle("service", &["service*"]),
                with_idle("application", &["*"]),
            ],
            "shared-network" => vec![
                blocking_ops(),
                resolver(),
                with_idle("conductor", &["conductor"]),
                with_idle("sender,receiver", &["sender", "receiver"]),
                flushes(),
                with_idle("archive", &["archive-*"]),
                with_idle("consensus", &["consensus*"]),
                with_idle("service", &["service*"]),
                with_idle("application", &["*"]),
            ],
            "shared" => vec![
                with_idle("driver", &["sender", "receiver", "conductor", "signals*"]),
                thread("aeron-md-nra", &["chores"], BLOCKING_OPS_IDLE),
                flushes(),
                with_idle("node", &["archive-*", "consensus*", "service*", "*"]),
                resolver(),
            ],
            "one-core" => {
                let threads = vec![with_idle("node", ONE_THREAD)];
                return Some(Self { threads });
            }
            _ => return None,
        };
        // Neither waits for a lookup, and handshakes do not wait for clients' passwords.
        threads.extend(["passwords", "keys"].map(|role| helper(role, role)));
        Some(Self { threads })
    }
}

/// The roles of `one-core`: the driver's agents in Aeron's composite order, followed by the agents
/// that depend on the driver.
const ONE_THREAD: &[&str] = &[
    "sender",
    "receiver",
    "chores",
    "resolver",
    "passwords",
    "keys",
    "flushes",
    "conductor",
    "archive-*",
    "consensus*",
    "service*",
    "*",
];

fn thread(name: &str, roles: &[&str], idle: IdleStrategy) -> ThreadSpec {
    let roles = roles.iter().map(|role| (*role).to_owned()).collect();
    ThreadSpec {
        name: name.to_owned(),
        roles,
        core: None,
        idle,
    }
}
