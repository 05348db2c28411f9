//! Bugs that can be planted in the simulated world: a check that has found one can fail.

use std::{fmt, str::FromStr};

use taranis_runtime::sim::{Fate, OnWire, Simulation};

use super::{configs::LOG_PORT, machine::Machine};

/// A frame's header and a session message's.
const HEADERS: usize = 32 + 32;
/// Where a frame has its message's template, and that of a session message.
const SESSION_MESSAGE: (usize, u8) = (34, 1);
/// What services send each other is shorter.
const BID_MIN: usize = 32;

/// Something that no real world may do, and no cluster survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bug {
    /// Disks say that they have synced, and have not. After a blackout a leader lacks what was committed.
    LyingDisks,
    /// The network changes a bit of bids on their way to followers. Digests differ.
    FlippedBits,
    /// Links that are cut carry on. The client is answered by a leader that counts as deposed.
    LeakyCuts,
    /// Links that are healed stay cut. A member is waited for in vain.
    LastingCuts,
}

impl Bug {
    const ALL: [Self; 4] = [
        Self::LyingDisks,
        Self::FlippedBits,
        Self::LeakyCuts,
        Self::LastingCuts,
    ];

    /// Those of cuts have to wait for one.
    pub(super) fn plant(self, simulation: &mut Simulation, members: &[Machine]) {
        match self {
            Self::LyingDisks => {
                for member in members {
                    simulation.let_disk_lie(member.host);
                }
            }
            Self::FlippedBits => simulation.set_wire(Some(Box::new(flip))),
            Self::LeakyCuts | Self::LastingCuts => {}
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::LyingDisks => "lying-disks",
            Self::FlippedBits => "flipped-bits",
            Self::LeakyCuts => "leaky-cuts",
            Self::LastingCuts => "lasting-cuts",
        }
    }
}

/// The last byte of a datagram's first frame, if that is a bid in the log.
fn flip(datagram: &mut OnWire<'_>) -> Fate {
    let (at, template) = SESSION_MESSAGE;
    let length = datagram
        .bytes
        .first_chunk()
        .map_or(0, |word| u32::from_le_bytes(*word) as usize);
    if datagram.to.port() == LOG_PORT
        && datagram.bytes.get(at) == Some(&template)
        && length >= HEADERS + BID_MIN
        && let Some(last) = datagram.bytes.get_mut(length - 1)
    {
        *last ^= 1;
    }
    Fate::Pass
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|bug| bug.name() == name);
        found.ok_or_else(|| {
            let all = Self::ALL.map(Self::name).join(", ");
            format!("`{name}` is no bug; allowed is one of {all}")
        })
    }
}
