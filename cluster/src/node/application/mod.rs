//! The agents that an application adds to its node, and their places among the node's threads.

mod own_member;
mod status;

use taranis_runtime::{
    agent::{Agent, AgentProfile, Fault, WorkStatus},
    cycle::Cycle,
    idle::IdleStrategy,
    layout::{ThreadSpec, check_cores},
    pin::{self, Core},
    scheduler::Probe,
};

pub use self::status::MemberStatus;
pub(super) use self::{
    own_member::{INVOKED_CLIENT_ROLE, OwnMember},
    status::StatusReader,
};
use super::{agents::Agents, error::NodeError, settings::process::AgentGroup};

/// The node's own roles begin with these words.
const RESERVED: [&str; 14] = [
    "archive",
    "backup",
    "chores",
    "conductor",
    "consensus",
    "flushes",
    "keys",
    "marks",
    "passwords",
    "pulse",
    "receiver",
    "resolver",
    "sender",
    "service",
];
/// The longest role.
const ROLE_MAX: usize = 32;

/// The thread that runs an [application's agent](super::NodeBuilder::add_agent), unless the application
/// invokes that agent itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AgentThread {
    /// The thread of the agent with this role, such as `service`, in every threading mode. If the
    /// application invokes that agent, it invokes this one too.
    Beside(&'static str),
    /// A thread of its own.
    Own(IdleStrategy),
    /// A thread of its own, which is pinned to this core.
    Pinned(Core, IdleStrategy),
}

/// The roles of an application's agents and their threads, in the order in which they were added.
#[derive(Clone, Debug, Default)]
pub(super) struct Placements {
    agents: Vec<Placement>,
    /// The roles of the application's services, which the threading mode places.
    services: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug)]
struct Placement {
    role: &'static str,
    /// The role of the agent's Aeron client, which stays with it.
    client_role: &'static str,
    thread: AgentThread,
}

impl Placements {
    /// Fails if a new agent cannot have this role or thread.
    pub(super) fn check(
        role: &'static str,
        thread: AgentThread,
        agents: &Agents,
    ) -> Result<(), NodeError> {
        let roles: Vec<_> = agents.iter().map(|(role, _)| *role).collect();
        let is_word = |c: char| c.is_ascii_alphanumeric() || c == '-';
        if !(1..=ROLE_MAX).contains(&role.len())
            || !role.chars().all(is_word)
            || role.ends_with("-client")
            || roles.contains(&role)
            || RESERVED.iter().any(|word| role.starts_with(word))
        {
            return Err(NodeError::contradiction(format!(
                "the role `{}` is invalid; expected up to {ROLE_MAX} letters, digits and hyphens that \
                 no other agent has, and that neither end in -client nor begin with one of {RESERVED:?}",
                role.escape_debug()
            )));
        }
        if let AgentThread::Beside(other) = thread
            && !roles.contains(&other)
        {
            return Err(NodeError::contradiction(format!(
                "`{role}` cannot run beside `{other}`; expected one of the roles so far: {roles:?}"
            )));
        }
        let Some(pinned) = own_thread(role, thread).filter(|it| it.core.is_some()) else {
            return Ok(());
        };
        let misfits = check_cores(&[pinned], pin::allowed_cores());
        if !misfits.is_empty() {
            return Err(NodeError::layout(misfits));
        }
        Ok(())
    }

    /// Notes a new agent, and returns the role of its Aeron client.
    pub(super) fn add(&mut self, role: &'static str, thread: AgentThread) -> &'static str {
        let client_role = format!("{role}-client").leak();
        self.agents.push(Placement {
            role,
            client_role,
            thread,
        });
        client_role
    }

    pub(super) fn add_service(&mut self, role: &'static str) {
        self.services.push(role);
    }

    /// Returns whether a role is that of an application's agent or of its client.
    pub(super) fn has(&self, role: &str) -> bool {
        self.agents.iter().any(|it| it.has(role))
    }

    /// Moves the agents that belong with the `invoked` ones out of `agents`.
    pub(super) fn take_along(&self, invoked: &mut Agents, agents: &mut Agents) {
        for placement in &self.agents {
            let is_along =
                |role| placement.has(role) || placement.thread == AgentThread::Beside(role);
            if invoked.iter().any(|(role, _)| is_along(*role)) {
                let (mut own, named) = (placement.take(agents), placement.take(invoked));
                own.extend(named);
                own.sort_by_key(|(role, _)| *role == placement.role);
                invoked.extend(own);
            }
        }
    }

    /// Returns the roles and the cores of the agents that are to have pinned threads.
    pub(super) fn pinned(&self) -> impl Iterator<Item = (&'static str, Core)> {
        let core = |it: &Placement| Some((it.role, own_thread(it.role, it.thread)?.core?));
        self.agents.iter().filter_map(core)
    }

    /// Has `place` assign the node's own agents to threads, and then adds the application's.
    pub(super) fn place(
        &self,
        mut agents: Agents,
        place: impl FnOnce(Agents) -> Result<Vec<AgentGroup>, NodeError>,
    ) -> Result<Vec<AgentGroup>, NodeError> {
        let taken: Vec<_> = self.agents.iter().map(|it| it.take(&mut agents)).collect();
        let mut groups = place(agents)?;
        for (placement, agents) in self.agents.iter().zip(taken).filter(|it| !it.1.is_empty()) {
            let is_host = |group: &&mut AgentGroup| {
                let mut roles = group.agents.iter();
                roles.any(|(role, _)| placement.thread == AgentThread::Beside(role))
            };
            if let Some(thread) = own_thread(placement.role, placement.thread) {
                groups.push(AgentGroup { thread, agents });
            } else if let Some(host) = groups.iter_mut().find(is_host) {
                host.agents.extend(agents);
            }
        }
        Ok(groups)
    }
}

impl Placement {
    fn has(&self, role: &str) -> bool {
        [self.role, self.client_role].contains(&role)
    }

    fn take(&self, agents: &mut Agents) -> Agents {
        agents.extract_if(.., |(role, _)| self.has(role)).collect()
    }
}

fn own_thread(role: &str, thread: AgentThread) -> Option<ThreadSpec> {
    let (core, idle) = match thread {
        AgentThread::Beside(_) => return None,
        AgentThread::Own(idle) => (None, idle),
        AgentThread::Pinned(core, idle) => (Some(core), idle),
    };
    Some(ThreadSpec {
        name: role.to_owned(),
        roles: vec![role.to_owned()],
        core,
        idle,
    })
}

/// An application's agent. It may stall its thread as a service's callback may, so the node's heartbeats
/// must continue without that thread.
pub(super) struct Watched<A>(pub(super) A);

impl<A: Agent> Agent for Watched<A> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn on_start(&mut self, cycle: &mut Cycle<'_>) -> Result<(), Fault> {
        self.0.on_start(cycle)
    }

    fn do_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.0.do_work(cycle)
    }

    fn has_work(&mut self, probe: Probe) -> bool {
        self.0.has_work(probe)
    }

    fn close_work(&mut self, cycle: &mut Cycle<'_>) -> Result<WorkStatus, Fault> {
        self.0.close_work(cycle)
    }

    fn on_close(&mut self, cycle: &mut Cycle<'_>) {
        self.0.on_close(cycle);
    }

    fn profile(&self) -> AgentProfile {
        self.0.profile().and(AgentProfile::MAY_BE_HELD_UP)
    }
}
