//! An operator's mistakes with files, which can hit all voters at once, and are corrected later (09 §19.4 A).

use std::path::{Path, PathBuf};

use taranis_runtime::{cycle::Rng, sim::SimAction};
use taranis_transport::counters::type_id;

use super::{
    Scenario, faults,
    files::{self, Copies},
    nodes::Nodes,
};
use crate::plan::{Fault, Feature, Kind, Plan, Target};
use taranis_cluster::storage::{record, recording_log::layout};

/// The longest time that a node takes to notice that its files have lost their names, and to exit.
const NOTICE_NS: u64 = 1_100_000_000;

/// The files of a node that a mistake hits.
#[derive(Debug)]
enum Part {
    Both,
    Directory(&'static str),
    File(PathBuf),
    Extension(&'static str),
    /// Both copies of the member record.
    Records,
}

pub(super) struct Mistake {
    part: Part,
    victims: Vec<Victim>,
    /// The time at which the victims restart without their files, until they have.
    restart_ns: Option<u64>,
}

struct Victim {
    node: usize,
    /// The files that it lacks. Those of [`Kind::OlderFiles`] are the older ones until the restart.
    saved: Copies,
    /// Whether it has worked again without them. The operator then does not put them back.
    has_gone_on: bool,
    /// The number of its starts when its files vanished, if it is yet to notice that.
    starts: Option<usize>,
}

impl Part {
    fn draw(paths: impl FnOnce() -> Vec<PathBuf>, rng: &mut Rng) -> Option<Self> {
        Some(match rng.u8(..10) {
            0 | 1 => Self::Both,
            2 | 3 => Self::Directory("archive"),
            4 => Self::Directory("cluster"),
            5 => rng.choice([
                Self::Extension("rec"),
                Self::Extension("sum"),
                Self::Records,
            ])?,
            _ => Self::File(rng.choice(paths())?),
        })
    }

    fn has(&self, path: &Path) -> bool {
        match self {
            Self::Both => true,
            Self::Directory(name) => path.starts_with(files::path_of(name, "")),
            Self::File(own) => path == own,
            Self::Records => path.ends_with(record::FILE_NAME),
            Self::Extension(extension) => path.extension().is_some_and(|it| it == *extension),
        }
    }

    const fn is_directory(&self) -> bool {
        matches!(self, Self::Both | Self::Directory(_))
    }

    fn copy(&self, nodes: &Nodes<'_>, node: usize) -> Copies {
        Copies::of_all(nodes, node).only(|it| self.has(it))
    }

    /// Removes the files, and returns them.
    fn take(&self, nodes: &mut Nodes<'_>, node: usize) -> Copies {
        let (taken, host) = (self.copy(nodes, node), nodes.cluster.host(node));
        for path in taken.paths() {
            let removed = nodes.cluster.simulation.remove_file(host, path);
            removed.expect("it has just been read");
        }
        taken
    }

    /// Kills a node, and gives it these files in place of its own, which are returned.
    fn swap(&self, nodes: &mut Nodes<'_>, node: usize, files: Copies) -> Copies {
        nodes.kill(node);
        let former = self.take(nodes, node);
        files.restore(nodes, node);
        nodes.apply(node, SimAction::WriteBack);
        former
    }
}

/// Draws the number of voters whose files are missing.
fn draw_victims(plan: &Plan, rng: &mut Rng) -> Option<usize> {
    rng.choice([1, plan.majority(), plan.shape.voters, plan.shape.voters])
}

/// Returns whether a fault removes every member record of members that may be static. That is how an
/// operator gives them a new identity, which the clients must then accept.
pub(super) fn renews_identity(plan: &Plan) -> bool {
    let removes_all = |fault: &Fault| {
        let (mut rng, _) = faults::first_draw(fault, plan.shape.voters);
        fault.kind == Kind::MissingFiles
            && fault.target != Target::Node(plan.backup())
            && draw_victims(plan, &mut rng) == Some(plan.shape.voters)
            && matches!(Part::draw(Vec::new, &mut rng), Some(Part::Records))
            && !rng.bool()
    };
    !plan.has(Feature::Roster) && plan.faults.iter().any(removes_all)
}

impl Mistake {
    /// Returns `None` unless all voters have their data, and a record of their cluster.
    pub(super) fn begin(
        scenario: &mut Scenario<'_>,
        Fault { kind, lasts_ns, .. }: Fault,
        node: usize,
        rng: &mut Rng,
    ) -> Option<Self> {
        let (plan, nodes) = (scenario.plan, &mut scenario.nodes);
        let (voters, now_ns) = (plan.shape.voters, nodes.cluster.now_ns());
        let is_backup = node == plan.backup();
        let is_ready = (0..voters).all(|it| files::has_record(&nodes.cluster, it))
            && scenario.budget.restorable().is_some();
        let count = match kind {
            _ if is_backup => 1,
            Kind::MissingFiles => draw_victims(plan, rng)?,
            // On a majority, the messages since the copy would be lost (`docs/durability.md`).
            _ => Some(voters - plan.majority()).filter(|it| *it > 0)?,
        };
        let part = Part::draw(|| files::paths(&nodes.cluster, node), rng)
            .filter(|_| is_ready && node != plan.learner())?;
        let is_emptied = !part.is_directory() && rng.bool();
        tracing::warn!("{kind} hits {part:?} of {count} nodes, emptied: {is_emptied}");
        let victim = |index| {
            let node = if is_backup {
                node
            } else {
                (node + index) % voters
            };
            let saved = match kind {
                Kind::OlderFiles => part.copy(nodes, node),
                Kind::VanishingFiles => part.take(nodes, node),
                _ => {
                    nodes.kill(node);
                    let left = part.copy(nodes, node).only(|_| is_emptied).emptied();
                    part.swap(nodes, node, left)
                }
            };
            scenario.budget.on_mistake(node);
            Victim {
                node,
                saved,
                has_gone_on: false,
                starts: (kind == Kind::VanishingFiles).then_some(nodes.all[node].starts),
            }
        };
        let victims = (0..count).map(victim).collect();
        scenario.backup.is_suspended = is_backup;
        let restart_ns = match kind {
            Kind::OlderFiles => Some(now_ns + lasts_ns / 2),
            Kind::VanishingFiles => Some(now_ns + rng.u64(..NOTICE_NS.min(lasts_ns.max(1)))),
            _ => None,
        };
        Some(Self {
            part,
            victims,
            restart_ns,
        })
    }

    pub(super) fn hits(&self, node: usize) -> bool {
        self.victims.iter().any(|it| it.node == node)
    }

    pub(super) fn proceed(&mut self, scenario: &mut Scenario<'_>, kind: Kind) {
        let (nodes, backup) = (&mut scenario.nodes, scenario.plan.backup());
        let is_due = (self.restart_ns.take_if(|it| nodes.cluster.now_ns() >= *it)).is_some();
        for victim in &mut self.victims {
            let node = victim.node;
            // Another fault may restart it first.
            let has_restarted = victim.starts.is_some_and(|it| it < nodes.all[node].starts);
            if self.restart_ns.is_some() && !has_restarted {
                continue;
            }
            if is_due && kind == Kind::OlderFiles {
                victim.saved = self
                    .part
                    .swap(nodes, node, std::mem::take(&mut victim.saved));
            } else if is_due {
                nodes.kill(node);
            } else if node == backup {
                let position = nodes
                    .cluster
                    .counter_of(node, type_id::BACKUP_LIVE_LOG_POSITION);
                victim.has_gone_on |= nodes.is_up(node) && position > Some(0);
            } else {
                victim.has_gone_on |= nodes.is_voting(node);
            }
        }
    }

    /// Gives their files back to the nodes that still need them.
    pub(super) fn correct(self, scenario: &mut Scenario<'_>, kind: Kind) {
        let (part, nodes, plan) = (self.part, &mut scenario.nodes, scenario.plan);
        let hits_all = self.victims.len() == plan.shape.voters;
        let is_renewed = renews_identity(plan)
            && matches!(part, Part::Records)
            && hits_all
            && self.victims.iter().all(|it| it.has_gone_on);
        for Victim {
            node,
            saved,
            has_gone_on,
            ..
        } in self.victims
        {
            tracing::warn!("node{node} has gone on without its files: {has_gone_on}");
            let is_backup = node == plan.backup();
            if is_backup && kind == Kind::VanishingFiles && saved.paths().any(files::is_of_archive)
            {
                // What it has written in its last second is lost, and no other node repairs it.
                nodes.wipe(node);
                scenario.backup.on_loss();
            } else if !has_gone_on {
                part.swap(nodes, node, saved);
            } else if is_backup && part.is_directory() {
                scenario.backup.on_loss();
            } else if (is_backup || hits_all) && !part.is_directory() {
                // No other copy exists from which it could repair its recordings.
                nodes.kill(node);
                let saved = saved.only(|it| is_backup || files::is_of_archive(it));
                saved
                    .merged_with(&part.copy(nodes, node))
                    .restore(nodes, node);
                nodes.apply(node, SimAction::WriteBack);
            }
            if part.has(&files::path_of("cluster", layout::FILE_NAME)) {
                (nodes.all[node].damaged_files).push(layout::FILE_NAME.to_owned());
            }
        }
        if is_renewed && plan.has(Feature::Backup) {
            // A backup refuses a cluster with another identity.
            scenario.wipe(plan.backup());
        }
        scenario.backup.is_suspended = false;
    }
}
