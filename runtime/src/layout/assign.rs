//! Assigns agents to threads and cores, given a layout, the agents' roles and the available cores.
//! A role is the name by which a layout refers to an agent, such as `sender`. The logic is pure, so
//! tests can run it for any machine.

use std::collections::BTreeSet;

use super::{Layout, ThreadSpec};
use crate::pin::Core;

/// One thread with the agents on it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The thread's entry in the layout.
    pub spec: ThreadSpec,
    /// The agents, as indices into the component's roles, in execution order.
    pub agents: Vec<usize>,
}

/// A layout that doesn't fit the roles or the machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LayoutError {
    /// An agent has no thread.
    #[error("layout: no thread runs role `{role}`; the layout lists {taken:?}")]
    RoleWithoutThread {
        /// The role.
        role: String,
        /// All roles and role patterns that the layout lists.
        taken: Vec<String>,
    },
    /// A role is listed twice.
    #[error(
        "layout: role `{role}` is listed on thread `{first}` and on thread `{second}`; list it only once"
    )]
    RoleTwice {
        /// The role.
        role: String,
        /// The first thread that lists the role.
        first: String,
        /// The second thread that lists the role.
        second: String,
    },
    /// The layout lists an unknown role.
    #[error("layout: thread `{thread}` lists role `{role}`, which is not one of {known:?}")]
    UnknownRole {
        /// The thread.
        thread: String,
        /// The role.
        role: String,
        /// The known roles.
        known: Vec<String>,
    },
    /// The layout names a core that the process may not use.
    #[error(
        "layout: thread `{thread}` requests core {core}; this process may run on cores {allowed:?}"
    )]
    CoreNotAllowed {
        /// The thread.
        thread: String,
        /// The core.
        core: usize,
        /// The cores that the process may use.
        allowed: Vec<usize>,
    },
}

impl Layout {
    /// Returns the thread index and the position of the entry that matches `role`. An exact match
    /// wins, and otherwise the longest pattern.
    fn home_of(&self, role: &str) -> Option<(usize, usize)> {
        let mut best: Option<(usize, (usize, usize))> = None;
        for (at, spec) in self.threads.iter().enumerate() {
            for (position, entry) in spec.roles.iter().enumerate() {
                let fit = if entry == role {
                    usize::MAX
                } else {
                    pattern_len(entry, role).unwrap_or(0)
                };
                if fit > best.map_or(0, |(fit, _)| fit) {
                    best = Some((fit, (at, position)));
                }
            }
        }
        best.map(|(_, home)| home)
    }

    fn check_entries(&self, roles: &[&str]) -> Vec<LayoutError> {
        let mut errors = Vec::new();
        let mut seen: Vec<(&str, &str)> = Vec::new();
        for (thread, entry) in self.entries() {
            if let Some((_, first)) = seen.iter().find(|(role, _)| *role == entry) {
                errors.push(LayoutError::RoleTwice {
                    role: entry.to_owned(),
                    first: (*first).to_owned(),
                    second: thread.to_owned(),
                });
            }
            seen.push((entry, thread));
            let known =
                entry.ends_with('*') || KNOWN_ROLES.contains(&entry) || roles.contains(&entry);
            if !known {
                errors.push(LayoutError::UnknownRole {
                    thread: thread.to_owned(),
                    role: entry.to_owned(),
                    known: known_roles(roles),
                });
            }
        }
        errors
    }

    fn entries(&self) -> impl Iterator<Item = (&str, &str)> {
        self.threads.iter().flat_map(|spec| {
            spec.roles
                .iter()
                .map(|role| (spec.name.as_str(), role.as_str()))
        })
    }
}

/// Assigns a component's roles to a layout's threads, and checks the layout against the machine's
/// cores. Returns the threads that have at least one agent, in the layout's order.
///
/// # Errors
/// Returns all mismatches together.
pub fn assign(
    layout: &Layout,
    roles: &[&str],
    cores: &[Core],
) -> Result<Vec<Placement>, Vec<LayoutError>> {
    let mut errors = layout.check_entries(roles);
    errors.extend(check_cores(&layout.threads, cores));
    let homes: Vec<_> = roles.iter().map(|role| layout.home_of(role)).collect();
    for (role, home) in roles.iter().zip(&homes) {
        if home.is_none() {
            let taken = layout
                .entries()
                .map(|(_, entry)| entry.to_owned())
                .collect();
            errors.push(LayoutError::RoleWithoutThread {
                role: (*role).to_owned(),
                taken,
            });
        }
    }
    if !errors.is_empty() {
        return Err(errors);
    }
    let placed = layout.threads.iter().enumerate().map(|(at, spec)| {
        let mut agents: Vec<_> = (0..roles.len())
            .filter(|agent| homes[*agent].is_some_and(|home| home.0 == at))
            .collect();
        agents.sort_by_key(|agent| (homes[*agent], *agent));
        Placement {
            spec: spec.clone(),
            agents,
        }
    });
    Ok(placed.filter(|it| !it.agents.is_empty()).collect())
}

/// Returns an error for each thread whose core is not in `cores`. This check does not need the
/// agents to exist yet.
pub fn check_cores(threads: &[ThreadSpec], cores: &[Core]) -> Vec<LayoutError> {
    let mut errors = Vec::new();
    for spec in threads {
        if let Some(core) = spec.core
            && !cores.contains(&core)
        {
            errors.push(LayoutError::CoreNotAllowed {
                thread: spec.name.clone(),
                core: core.0,
                allowed: cores.iter().map(|core| core.0).collect(),
            });
        }
    }
    errors
}

/// The roles that a layout may list even if the component lacks them. For example, a standalone
/// driver has no archive.
const KNOWN_ROLES: [&str; 14] = [
    "conductor",
    "sender",
    "receiver",
    "chores",
    "resolver",
    "passwords",
    "keys",
    "flushes",
    "marks",
    "pulse",
    "archive-conductor",
    "archive-recorder",
    "archive-replayer",
    "consensus",
];

fn known_roles(roles: &[&str]) -> Vec<String> {
    let all: BTreeSet<&str> = KNOWN_ROLES.iter().chain(roles).copied().collect();
    all.into_iter().map(str::to_owned).collect()
}

/// Returns the length of `entry`, at least 1, if it is a pattern ending in `*` that matches `role`.
fn pattern_len(entry: &str, role: &str) -> Option<usize> {
    let beginning = entry.strip_suffix('*')?;
    role.starts_with(beginning).then_some(beginning.len() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::idle::IdleStrategy;

    const NODE: [&str; 9] = [
        "conductor",
        "sender",
        "receiver",
        "chores",
        "resolver",
        "flushes",
        "archive-conductor",
        "consensus",
        "service-0",
    ];
    const TWO_CORES: [Core; 2] = [Core(0), Core(1)];

    fn by_thread(layout: &Layout, roles: &[&str]) -> Vec<(String, Vec<String>)> {
        let assignment = assign(layout, roles, &TWO_CORES).unwrap();
        let names = |placement: &Placement| {
            placement
                .agents
                .iter()
                .map(|at| roles[*at].to_owned())
                .collect()
        };
        assignment
            .iter()
            .map(|placement| (placement.spec.name.clone(), names(placement)))
            .collect()
    }

    /// In SHARED mode the order is sender, receiver, conductor, and blocking operations run on
    /// another thread (01 §13.1).
    #[test]
    fn shared_mode_runs_the_agents_in_aerons_order() {
        let layout = Layout::named("SHARED", IdleStrategy::BACKOFF).unwrap();
        let driver = ["conductor", "sender", "receiver", "chores"];
        let order = ["sender", "receiver", "conductor"]
            .map(str::to_owned)
            .to_vec();
        let blocking_ops = ("aeron-md-nra".to_owned(), vec!["chores".to_owned()]);
        assert_eq!(
            by_thread(&layout, &driver),
            [("driver".to_owned(), order), blocking_ops]
        );
    }

    #[test]
    fn every_named_layout_takes_a_whole_node() {
        for name in ["dedicated", "shared-network", "shared", "one-core"] {
            let layout = Layout::named(name, IdleStrategy::BACKOFF).unwrap();
            let placed: usize = by_thread(&layout, &NODE)
                .iter()
                .map(|(_, roles)| roles.len())
                .sum();
            assert_eq!(placed, NODE.len(), "{name}");
        }
        assert_eq!(
            by_thread(
                &Layout::named("one-core", IdleStrategy::NoOp).unwrap(),
                &NODE
            )
            .len(),
            1
        );
    }

    #[test]
    fn all_errors_of_a_layout_are_reported() {
        let mut layout = Layout::named("shared", IdleStrategy::BACKOFF).unwrap();
        let node = layout.threads.iter_mut().find(|spec| spec.name == "node");
        node.unwrap().roles = vec!["sender".to_owned(), "sendr".to_owned()];
        layout.threads[0].core = Some(Core(7));
        let errors = assign(&layout, &NODE, &TWO_CORES).unwrap_err();
        let texts: Vec<_> = errors.iter().map(ToString::to_string).collect();
        assert!(
            texts[0].contains("`sender` is listed on thread `driver` and on thread `node`"),
            "{texts:?}"
        );
        assert!(texts[1].contains("lists role `sendr`"), "{texts:?}");
        assert!(
            texts[2].contains("requests core 7; this process may run on cores [0, 1]"),
            "{texts:?}"
        );
        assert!(
            texts[3].contains("no thread runs role `archive-conductor`"),
            "{texts:?}"
        );
    }
}
