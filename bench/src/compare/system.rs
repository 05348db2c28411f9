//! The systems that a comparison can measure, and the order in which they run.

use super::{
    outcome::Column,
    rows::{Row, Stage},
};

/// A system under test: servers of one implementation with a client, or the bare machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum System {
    Taranis,
    /// This build, with drivers that require encryption.
    Encrypted,
    /// The servers of an older `taranis` binary, with this build's client.
    Baseline,
    Machine,
    C,
    COurClient,
    Java,
    JavaOurClient,
}

/// One measurement in each round of a scenario.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entrant {
    pub(super) column: Column,
    /// The name of the measurement in reports.
    pub(super) label: &'static str,
    pub(super) command: &'static str,
}

impl System {
    /// Returns the systems of a stage in the order of a round. This build takes turns with the
    /// baseline and with its encrypted form in going first, so that a drift of the machine favours
    /// none of them.
    pub(super) fn all(stage: Stage, round: usize) -> Vec<Self> {
        let mut all = vec![Self::Taranis];
        if !matches!(stage, Stage::Embedded | Stage::Roster | Stage::Scale) {
            all.insert(1 - round % 2, Self::Baseline);
        }
        all.insert((1 - round % 2) * all.len(), Self::Encrypted);
        all.push(Self::Machine);
        match stage {
            Stage::Drivers => {
                all.extend([Self::C, Self::COurClient, Self::Java, Self::JavaOurClient]);
            }
            Stage::Archives | Stage::Cluster(_) | Stage::Scale | Stage::Production(_) => {
                all.push(Self::JavaOurClient)
            }
            Stage::Embedded | Stage::SpinningNode | Stage::Roster => {}
        }
        all
    }

    pub(super) fn column(self) -> Column {
        match self {
            Self::Taranis | Self::Encrypted => Column::Taranis,
            Self::Baseline => Column::Baseline,
            Self::Machine => Column::Machine,
            Self::C | Self::COurClient => Column::C,
            Self::Java | Self::JavaOurClient => Column::Java,
        }
    }

    pub(super) fn label(self, stage: Stage) -> &'static str {
        match (self, stage) {
            (Self::Taranis | Self::Encrypted, _) => "taranis",
            (Self::Baseline, _) => "baseline",
            (Self::Machine, Stage::Drivers) => "bare sockets",
            (Self::Machine, Stage::Archives) => "bare file",
            (Self::Machine, _) => "bare machine",
            (Self::C, _) => "C driver, C client",
            (Self::COurClient, _) => "C driver, our client",
            (Self::Java, _) => "Java driver, Java client",
            (Self::JavaOurClient, Stage::Drivers) => "Java driver, our client",
            (Self::JavaOurClient, Stage::Archives) => "Java archive, our client",
            (Self::JavaOurClient, _) => "Java cluster, our client",
        }
    }

    /// Returns what this system measures in a scenario, which may be nothing.
    pub(super) fn entrants(self, row: &Row) -> Vec<Entrant> {
        let command = match self {
            Self::Taranis if row.is_encrypted => {
                return vec![Entrant {
                    column: Column::Reference,
                    label: "taranis without encryption",
                    command: row.command,
                }];
            }
            Self::Taranis => Some(row.command),
            Self::Encrypted => row.is_encrypted.then_some(row.command),
            Self::Baseline => {
                Some(row.command).filter(|_| !row.needs_own_service && !row.is_encrypted)
            }
            Self::Machine => row.floor,
            _ => row.others.or(Some(row.command)).filter(|_| row.has_peers),
        };
        let main = command.map(|command| Entrant {
            column: self.column(),
            label: self.label(row.stage),
            command,
        });
        let further = row.further.iter().filter(|entrant| match entrant.column {
            Column::Machine => self == Self::Machine,
            _ => self == Self::Taranis,
        });
        main.into_iter().chain(further.copied()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_builds_take_turns_in_going_first() {
        use System::{Baseline, Encrypted, Taranis};
        let first = |round| System::all(Stage::Drivers, round)[..3].to_vec();
        assert_eq!(first(0), [Taranis, Baseline, Encrypted]);
        assert_eq!(first(1), [Encrypted, Baseline, Taranis]);
        assert_eq!(first(2), first(0));
        assert!(!System::all(Stage::Embedded, 1).contains(&Baseline));
    }
}
