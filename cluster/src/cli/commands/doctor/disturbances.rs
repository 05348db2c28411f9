//! The checks of what takes time from a pinned thread: its core's SMT sibling, the timer tick and
//! interrupts.

use std::collections::BTreeSet;

use super::{
    Finding, Host, Status,
    activity::Activity,
    cpu::{CPU, Threads, isolated_cores, list},
};

/// The share of its time from which a sibling counts as busy.
const BUSY_PERCENT: u64 = 10;
/// The number of interrupts that a finding names.
const NAMED_INTERRUPTS: usize = 4;
/// Parts of the names of disks' interrupts. A disk has a queue for each core, whose interrupt cannot be
/// moved, and which fires only if that core has submitted I/O.
const DISK_QUEUES: [&str; 4] = ["nvme", "-req", "megasas", "mpt3sas"];

pub(super) fn siblings(host: &Host, threads: &Threads, activity: &Activity) -> Finding {
    let (cores, isolated) = (threads.cores(), isolated_cores(host));
    let (mut found, mut rivals) = (Vec::new(), BTreeSet::new());
    for &core in &cores {
        let file = format!("{CPU}/cpu{core}/topology/thread_siblings_list");
        let siblings = host.cores(&file);
        if siblings.is_empty() {
            return Finding::unreadable(&file);
        }
        for sibling in siblings.into_iter().filter(|it| *it != core) {
            let busy = activity.busy_percent(sibling);
            let state = match (threads.names_on(sibling).as_slice(), busy) {
                // The pair is reported once, for its lower core.
                _ if sibling < core && cores.contains(&sibling) => continue,
                ([name, ..], _) => format!("runs {name}"),
                (_, Some(percent @ BUSY_PERCENT..)) => format!("is {percent}% busy"),
                _ if !isolated.contains(&sibling) => "is not isolated".to_owned(),
                _ => continue,
            };
            found.push(format!("the sibling {sibling} of core {core} {state}"));
            rivals.insert(sibling);
        }
    }
    if found.is_empty() {
        return Finding::ok("no pinned core has a sibling that is in use");
    }
    let advice = format!(
        "Siblings share one physical core. Isolate the cores {} and leave them empty, or boot with nosmt.",
        list(&rivals)
    );
    Status::Warn.because(found.join(", "), advice)
}

pub(super) fn timer_tick(host: &Host, threads: &Threads) -> Finding {
    let (cores, file) = (threads.cores(), format!("{CPU}/nohz_full"));
    let tickless = host.cores(&file);
    if cores.is_subset(&tickless) {
        return Finding::ok(format!("the pinned cores {} are tickless", list(&cores)));
    }
    let online = format!("{CPU}/online");
    if host.read(&online).is_none() {
        return Finding::unreadable(&online);
    }
    let parameter = format!("nohz_full={}", list(cores.union(&tickless)));
    let advice = match host.read(&file) {
        Some(_) => format!("Boot with {parameter}."),
        None => format!("Use a kernel with CONFIG_NO_HZ_FULL, and boot it with {parameter}."),
    };
    let ticking = list(cores.difference(&tickless));
    let found = format!("the timer tick interrupts the pinned cores {ticking}");
    Status::Warn.because(found, advice)
}

pub(super) fn interrupts(host: &Host, threads: &Threads, activity: &Activity) -> Finding {
    if activity.interrupts().is_empty() {
        return Status::Unknown.because(
            "/proc/interrupts lists no device, as in some containers",
            "Run this command on the host itself.",
        );
    }
    let (cores, mut found) = (threads.cores(), Vec::new());
    for (&number, interrupt) in activity.interrupts() {
        let mut targets = host.cores(&format!("proc/irq/{number}/effective_affinity_list"));
        if targets.is_empty() {
            targets = host.cores(&format!("proc/irq/{number}/smp_affinity_list"));
        }
        let name = &interrupt.name;
        let may_fire =
            interrupt.has_ever_fired() && !DISK_QUEUES.iter().any(|it| name.contains(it));
        let is_hit = |core: &&usize| {
            may_fire && targets.contains(core) || activity.has_handled(**core, number)
        };
        if let Some(core) = cores.iter().find(is_hit) {
            found.push(format!("{number} ({name}) on core {core}"));
        }
    }
    let mut others = host.cores(&format!("{CPU}/online"));
    let isolated = isolated_cores(host);
    others.retain(|core| !cores.contains(core) && !isolated.contains(core));
    let others = Some(list(&others)).filter(|it| !it.is_empty());
    let others = others.as_deref().unwrap_or("CORES");
    let lasting = format!(
        "with irqaffinity={others}, and give irqbalance IRQBALANCE_BANNED_CPULIST={}.",
        list(&cores)
    );
    if !found.is_empty() {
        let more = found.split_off(found.len().min(NAMED_INTERRUPTS)).len();
        found.extend((more > 0).then(|| format!("and {more} more")));
        return Status::Warn.because(
            format!("devices interrupt pinned cores: {}", found.join(", ")),
            format!(
                "Run for each: echo {others} > /proc/irq/NUMBER/smp_affinity_list. If the kernel \
                 refuses, add managed_irq to isolcpus. To keep it so, boot {lasting}"
            ),
        );
    }
    let open = host.mask("proc/irq/default_smp_affinity");
    if open.is_disjoint(&cores) {
        return Finding::ok("no device interrupts a pinned core");
    }
    let open = list(open.intersection(&cores));
    let found = format!("the kernel may send new interrupts to the pinned cores {open}");
    Status::Warn.because(found, format!("Boot {lasting}"))
}
