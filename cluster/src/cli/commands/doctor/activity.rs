//! What a host's cores do during a short interval: how busy they are, and which interrupts they handle.

use std::collections::BTreeMap;

use super::Host;

/// The kernel's counters at the start and at the end of the interval.
pub(super) struct Activity {
    before: Counters,
    after: Counters,
}

struct Counters {
    /// The busy clock ticks and all clock ticks of each core.
    ticks: BTreeMap<usize, (u64, u64)>,
    /// The devices' interrupts, by their numbers.
    interrupts: BTreeMap<u32, Interrupt>,
}

/// An interrupt of a device.
pub(super) struct Interrupt {
    pub(super) name: String,
    /// How often each core has handled it.
    counts: BTreeMap<usize, u64>,
}

impl Interrupt {
    pub(super) fn has_ever_fired(&self) -> bool {
        self.counts.values().any(|count| *count > 0)
    }
}

impl Activity {
    /// Reads the counters before and after `pause`.
    pub(super) fn during(host: &Host, pause: impl FnOnce()) -> Self {
        let before = Counters::read(host);
        pause();
        let after = Counters::read(host);
        Self { before, after }
    }

    /// Returns the percentage of the interval in which a core was busy.
    pub(super) fn busy_percent(&self, core: usize) -> Option<u64> {
        let (before, after) = (self.before.ticks.get(&core)?, self.after.ticks.get(&core)?);
        let busy = after.0.saturating_sub(before.0).saturating_mul(100);
        busy.checked_div(after.1.saturating_sub(before.1))
    }

    pub(super) const fn interrupts(&self) -> &BTreeMap<u32, Interrupt> {
        &self.after.interrupts
    }

    /// Returns whether a core has handled an interrupt during the interval.
    pub(super) fn has_handled(&self, core: usize, interrupt: u32) -> bool {
        let count = |it: &Counters| it.interrupts.get(&interrupt)?.counts.get(&core).copied();
        count(&self.after).unwrap_or(0) > count(&self.before).unwrap_or(0)
    }
}

impl Counters {
    fn read(host: &Host) -> Self {
        let stat = host.read("proc/stat").unwrap_or_default();
        let interrupts = host.read("proc/interrupts").unwrap_or_default();
        let mut lines = interrupts.lines();
        // An offline core has no column.
        let header = lines.next().unwrap_or_default().split_whitespace();
        let cores: Vec<_> = header
            .filter_map(|it| it.strip_prefix("CPU")?.parse().ok())
            .collect();
        Self {
            ticks: stat.lines().filter_map(ticks_in).collect(),
            interrupts: lines.filter_map(|it| interrupt_in(it, &cores)).collect(),
        }
    }
}

/// Parses a core's line in `/proc/stat`.
fn ticks_in(line: &str) -> Option<(usize, (u64, u64))> {
    let (core, ticks) = line.strip_prefix("cpu")?.split_once(' ')?;
    let ticks = ticks.split_whitespace().map_while(|it| it.parse().ok());
    let [user, nice, system, idle, iowait, irq, softirq, ..] = ticks.collect::<Vec<u64>>()[..]
    else {
        return None;
    };
    let sum = |all: &[u64]| all.iter().copied().fold(0, u64::saturating_add);
    let busy = sum(&[user, nice, system, irq, softirq]);
    Some((core.parse().ok()?, (busy, sum(&[busy, idle, iowait]))))
}

/// Parses a line in `/proc/interrupts`. Those that are not a device's have letters instead of a number, except
/// on Arm: its controller (GIC) keeps its first 32 lines for each core's own timer and counters, which cannot move.
fn interrupt_in(line: &str, cores: &[usize]) -> Option<(u32, Interrupt)> {
    let (number, rest) = line.split_once(':')?;
    let mut source = rest.split_whitespace().skip(cores.len());
    let (controller, input) = (source.next()?, source.next().and_then(|it| it.parse().ok()));
    if controller.starts_with("GIC") && input.is_some_and(|it: u32| it < 32) {
        return None;
    }
    let counts = rest.split_whitespace().map_while(|it| it.parse().ok());
    let interrupt = Interrupt {
        name: rest.split_whitespace().next_back()?.to_owned(),
        counts: cores.iter().copied().zip(counts).collect(),
    };
    Some((number.trim().parse().ok()?, interrupt))
}
