//! The one list of a member's components, from which their creation, polling, deadlines, election
//! resets and event delivery are all generated.
//!
//! The order is also the priority for room in the log: operator commands, snapshots, and session
//! opens and closes come before the messages of services and clients.
//!
//! Each part uses only those before it in this table, which a test enforces.
//!
//! | Concern | Parts | Contents |
//! |---|---|---|
//! | The election | `tasks`, `term_history_check` | Effects that take more than one duty cycle; the check of the term history against the log |
//! | Members | `peers`, `membership`, `leadership` | Streams, identities and states; changes of the members; transfers of the leadership |
//! | Clients | `clients`, `reads` | Their sessions and messages; their queries |
//! | Services | `services` | Their requests, their health, and the comparison with other members' |
//! | The log | `log`, `commit_watch` | Reading and purging it; finding why it waits, and giving way as a leader |
//! | Operators | `commands`, `node_commands` | Their commands and queries |
//! | Stored data | `snapshot`, `repair` | Taking and installing snapshots; repairing damage |

mod clients;
pub(super) mod commands;
pub(super) mod commit_watch;
pub(super) mod leadership;
mod log;
mod membership;
mod node_commands;
mod peers;
mod reads;
mod repair;
mod services;
mod snapshot;
pub(super) mod tasks;
mod term_history_check;

use taranis_runtime::{clock::Now, readiness::Schedule};

use super::{
    component::{Component, Create, Due, Resources},
    control::Activity,
    error::ModuleError,
    events::Event,
};

/// The progress of one duty cycle through the components.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    pub(super) is_slow_tick: bool,
    /// Whether the simulator verifies that the member has no work. Idle components are then polled.
    pub(super) is_audit: bool,
    pub(crate) work: usize,
    /// The number of components up to the last one that was polled.
    done: usize,
}

impl Pass {
    pub(crate) fn new(is_slow_tick: bool, is_audit: bool) -> Self {
        Self {
            is_slow_tick,
            is_audit,
            ..Self::default()
        }
    }

    /// Returns whether a component must be polled. Once this is inlined, an idle component costs only
    /// the loads that its two checks need.
    #[inline(always)]
    fn selects<C: Component>(&self, it: &mut C, all: &mut Resources) -> bool {
        let now = all.now;
        let is_due = match it.due(&(&mut *all).into()) {
            Due::Idle => self.is_audit,
            Due::Periodic | Due::Pending => self.is_slow_tick,
            Due::At(due_ns) | Due::By(due_ns) => now.mono_ns >= due_ns || self.is_audit,
            Due::Busy => true,
        };
        (is_due || it.has_input(&mut (&mut *all).into(), now))
            && (C::OUTLIVES_FILES || !all.control.has(Activity::FilesReplaced))
    }

    #[inline(never)]
    fn run<C: Component>(&mut self, it: &mut C, all: &mut Resources) -> Result<(), ModuleError> {
        self.work += it.poll(&mut all.into())?;
        Ok(())
    }
}

macro_rules! components {
    ($($name:ident: $type:ty,)+) => {
        /// All components of a member.
        pub(crate) struct Components {
            $($name: $type,)+
        }

        impl Components {
            pub(crate) fn new(all: &mut Resources) -> Self {
                Self {
                    $($name: <$type as Create>::new(&mut (&mut *all).into()),)+
                }
            }

            /// Returns whether work has arrived for any component.
            #[inline]
            pub(super) fn has_input(&mut self, all: &mut Resources, now: Now) -> bool {
                $(self.$name.has_input(&mut (&mut *all).into(), now))||+
            }

            /// Returns whether a component on the data path has work.
            #[inline]
            pub(super) fn has_data(&mut self, all: &mut Resources, now: Now) -> bool {
                $(<$type>::IS_ON_DATA_PATH && self.$name.has_input(&mut (&mut *all).into(), now))||+
            }

            /// Polls those components until one has filled the outbox, and returns the work count.
            #[inline]
            pub(super) fn poll_data(&mut self, all: &mut Resources) -> Result<usize, ModuleError> {
                let (now, mut work) = (all.now, 0);
                $(
                    if <$type>::IS_ON_DATA_PATH
                        && all.outbox.is_empty()
                        && self.$name.has_input(&mut (&mut *all).into(), now)
                    {
                        work += Component::poll(&mut self.$name, &mut (&mut *all).into())?;
                    }
                )+
                Ok(work)
            }

            /// Returns whether a client waits for a component that brief duty cycles leave out.
            #[inline]
            pub(super) fn has_urgent_work(&mut self, all: &mut Resources, now: Now) -> bool {
                $(Component::is_urgent(&mut self.$name, &mut (&mut *all).into(), now))||+
            }

            /// Adds each component's deadline to `schedule`.
            pub(super) fn add_deadlines(&self, all: &mut Resources, schedule: &mut Schedule) {
                $(schedule.add(Component::due(&self.$name, &(&mut *all).into()));)+
            }

            /// Polls the components that have work. Returns `false` as soon as one has filled the
            /// outbox. The caller then empties it, and calls this again with the same `pass`.
            pub(crate) fn poll(
                &mut self,
                all: &mut Resources,
                pass: &mut Pass,
            ) -> Result<bool, ModuleError> {
                if !all.outbox.is_empty() {
                    return Ok(false);
                }
                let (mut place, done) = (0, pass.done);
                $(
                    place += 1;
                    if place > done && pass.selects(&mut self.$name, all) {
                        pass.done = place;
                        pass.run(&mut self.$name, all)?;
                        if !all.outbox.is_empty() {
                            return Ok(false);
                        }
                    }
                )+
                Ok(true)
            }

            pub(super) fn on_election(&mut self, all: &mut Resources, log_position: i64) {
                $(self.$name.on_election(log_position, &mut (&mut *all).into());)+
            }

            pub(super) fn on_event(
                &mut self,
                all: &mut Resources,
                event: &Event<'_>,
            ) -> Result<(), ModuleError> {
                $(self.$name.on_event(event, &mut (&mut *all).into())?;)+
                Ok(())
            }
        }
    };
}

// Components are polled and informed in this order.
components! {
    // A member must not go on to lead after a checkpoint that differs.
    history: services::history::History,
    fitness: services::fitness::FitnessWatch,
    tasks: tasks::RunningTasks,
    history_check: term_history_check::HistoryCheck,
    catchups: tasks::Catchups,
    // A transfer decides whether the leader may still append in this duty cycle.
    transfers: leadership::transfer::Transfers,
    succession: leadership::succession::Succession,
    log_reader: log::reader::LogReader,
    // A snapshot must contain the closes that services have asked for before its position.
    service_closings: services::closings::ServiceClosings,
    // These three roll the module's state back in turn, so the oldest change is undone last.
    snapshots: snapshot::Snapshots,
    termination: commands::termination::Terminator,
    commands: commands::toggles::Commands,
    activation: commands::activation::Activation,
    marks: commands::marks::Marks,
    clients: clients::upkeep::Clients,
    callers: clients::callers::CallerBinding,
    // These two can fill the log's window, so they follow all others that append.
    service_appends: services::appends::ServiceAppends,
    ingress: clients::ingress::ClientIngress,
    // It follows the ingress, so that a query needs only one duty cycle.
    reads: reads::Reads,
    service_watch: services::watch::ServiceWatch,
    change_requests: membership::change_requests::ChangeRequests,
    roster: membership::roster::RosterKeeper,
    connections: peers::connections::Connections,
    lag: log::lag::LagWatch,
    commit_watch: commit_watch::CommitWatch,
    // It sends the phase, which follows from what the components above have published.
    states: peers::states::StateExchange,
    introductions: peers::introductions::Introductions,
    digests: services::digests::DigestExchange,
    tools: commands::member_queries::ToolQueries,
    backups: peers::backups::BackupQueries,
    repair: repair::Repair,
    standby: snapshot::standby::StandbySnapshots,
    retention: log::retention::LogRetention,
    // It follows all that must not act on the files that it has replaced.
    snapshot_install: snapshot::install::SnapshotInstaller,
    // It follows all that lease recordings.
    collector: snapshot::collector::Collector,
}
