//! The policy for stopping a member whose services have diverged, meaning that their state or
//! output differs from that of a majority of the members.

use taranis_runtime::config::Setting;

/// What the comparisons of a member's services mean for elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fitness {
    /// Nothing is known against its state.
    Fit,
    /// Another voter is fitter, but may lack part of the log. This member lets the others stand first.
    LastResort,
    /// Its services differ. It gives up any candidacy or leadership, and does not stand.
    Unfit,
}

/// The kinds of divergence that stop a member. Divergence is always reported, whatever the policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StopDiverged {
    /// The member keeps running.
    Never,
    /// The member stops if its service's state digest differs. Differing output stops it only if the
    /// service has no digest, because output may legitimately contain the local time or the member's name.
    #[default]
    State,
    /// The member stops if its service's state or output differs.
    Always,
}

impl StopDiverged {
    const ALL: [(Self, &'static str); 3] = [
        (Self::Never, "never"),
        (Self::State, "state"),
        (Self::Always, "always"),
    ];
}

impl Setting for StopDiverged {
    fn parse(text: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find_map(|(value, name)| (name == text).then_some(value))
    }

    fn show(&self) -> String {
        let name = Self::ALL.iter().find(|(value, _)| value == self);
        name.map_or("", |(_, name)| name).to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_round_trips_through_its_name() {
        for (value, name) in StopDiverged::ALL {
            assert_eq!(
                (StopDiverged::parse(name), value.show()),
                (Some(value), name.to_owned())
            );
        }
        assert_eq!(StopDiverged::parse("true"), None);
    }
}
