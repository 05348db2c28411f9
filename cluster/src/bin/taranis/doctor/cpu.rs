//! The checks of the processor: core isolation, the frequency governor and the clock source.

use std::collections::BTreeSet;

use taranis_cluster::node::{__private::HELPERS, NodeSettings};
use taranis_runtime::{layout::ThreadSpec, pin};

use super::{Finding, Status, host::Host};

const CPU: &str = "sys/devices/system/cpu";
const CLOCK: &str = "sys/devices/system/clocksource/clocksource0";
/// The clock sources that a process reads without a system call, the best first.
const FAST_CLOCKS: [&str; 5] = [
    "tsc",
    "arch_sys_counter",
    "kvm-clock",
    "hyperv_clocksource_tsc_page",
    "riscv_clocksource",
];

/// The placement of a node's threads.
pub(super) struct Threads {
    /// The name and core of each pinned thread on the path of a message.
    pinned: Vec<(String, usize)>,
    /// The core of the helper threads, if they are pinned.
    helper: Option<usize>,
    /// The cores that a process may use.
    allowed: BTreeSet<usize>,
}

impl Threads {
    pub(super) fn of(settings: &NodeSettings) -> Self {
        let is_helper = |thread: &ThreadSpec| {
            let first = thread.roles.first().map(String::as_str);
            first.is_some_and(|role| HELPERS.contains(&role))
        };
        let process = &settings.process;
        let layouts = process.layout().into_iter();
        let (helpers, others): (Vec<_>, _) = layouts.flat_map(|it| it.threads).partition(is_helper);
        let pinned = others
            .into_iter()
            .filter_map(|it| Some((it.name, it.core?.0)));
        // The layout lacks the threads of a dedicated archive.
        let workers = [
            ("recorder", process.recorder_core),
            ("replayer", process.replayer_core),
        ];
        let workers = workers
            .into_iter()
            .filter_map(|(name, core)| Some((name.to_owned(), core.try_into().ok()?)));
        Self {
            pinned: pinned.chain(workers).collect(),
            helper: helpers.iter().find_map(|it| Some(it.core?.0)),
            allowed: pin::allowed_cores().iter().map(|core| core.0).collect(),
        }
    }

    fn cores(&self) -> BTreeSet<usize> {
        self.pinned.iter().map(|(_, core)| *core).collect()
    }
}

fn list<'a>(cores: impl IntoIterator<Item = &'a usize>) -> String {
    let cores: Vec<_> = cores.into_iter().map(usize::to_string).collect();
    cores.join(",")
}

fn kernel_parameters(cores: &str) -> String {
    format!("Boot with isolcpus={cores} nohz_full={cores} rcu_nocbs={cores}")
}

pub(super) fn isolation(host: &Host, threads: &Threads) -> Finding {
    let mut isolated = host.cores(&format!("{CPU}/isolated"));
    isolated.extend(host.cores("sys/fs/cgroup/cpuset.cpus.isolated"));
    let cores = threads.cores();
    let mut all = cores.iter().chain(&threads.helper);
    if let Some(core) = all.find(|core| !threads.allowed.contains(core)) {
        return Status::Fail.because(
            format!("a thread is pinned to core {core}, which this process may not use"),
            format!("Set process.*_core to one of {}.", list(&threads.allowed)),
        );
    }
    let pin = "pin the threads with process.conductor_core, sender_core and the like";
    if cores.is_empty() && isolated.is_empty() {
        return Status::Warn.because(
            "no core is isolated, and no thread is pinned",
            format!("{}, and {pin}.", kernel_parameters("CORES")),
        );
    }
    if cores.is_empty() {
        return Status::Warn.because(
            format!(
                "no thread is pinned to the isolated cores {}",
                list(&isolated)
            ),
            format!("To use them, {pin}."),
        );
    }
    let on = |core: usize| {
        let pinned = threads.pinned.iter().filter(|(_, its)| *its == core);
        let helper = (threads.helper == Some(core)).then_some("the helper threads");
        let names: Vec<_> = pinned
            .map(|(name, _)| name.as_str())
            .chain(helper)
            .collect();
        (names.len() > 1).then(|| format!("{} share core {core}", names.join(" and ")))
    };
    if let Some(found) = cores.iter().find_map(|core| on(*core)) {
        let advice =
            "Give each its own core, or choose a process.threading_mode with fewer threads.";
        return Status::Warn.because(found, advice);
    }
    if cores.is_subset(&isolated) {
        return Finding::ok(format!("the pinned cores {} are isolated", list(&cores)));
    }
    let shared = list(cores.difference(&isolated));
    Status::Warn.because(
        format!("other processes may run on the pinned cores {shared}"),
        kernel_parameters(&list(cores.union(&isolated))) + ".",
    )
}

/// Checks the pinned cores, or all usable cores if no thread is pinned.
pub(super) fn governor(host: &Host, threads: &Threads) -> Finding {
    let cores = Some(threads.cores()).filter(|cores| !cores.is_empty());
    let cores = cores.as_ref().unwrap_or(&threads.allowed);
    let of = |core| host.read(&format!("{CPU}/cpu{core}/cpufreq/scaling_governor"));
    let mut known: Vec<_> = cores.iter().filter_map(|it| Some((it, of(it)?))).collect();
    if known.is_empty() {
        return Status::Unknown.because(
            "the kernel does not control the frequency",
            "Choose the performance profile in the firmware, or on the hypervisor.",
        );
    }
    known.retain(|(_, governor)| governor != "performance");
    let Some((_, governor)) = known.first() else {
        return Finding::ok("performance");
    };
    let slow = list(known.iter().map(|(core, _)| *core));
    Status::Warn.because(
        format!("{governor} lowers the frequency of the idle cores {slow}"),
        format!("Run: cpupower --cpu {slow} frequency-set --governor performance"),
    )
}

pub(super) fn clock_source(host: &Host) -> Finding {
    let file = format!("{CLOCK}/current_clocksource");
    let Some(current) = host.read(&file) else {
        let advice = "Run this command where /sys is mounted.";
        return Status::Unknown.because(format!("/{file} is unreadable"), advice);
    };
    if FAST_CLOCKS.contains(&current.as_str()) {
        return Finding::ok(current);
    }
    let available = host.read(&format!("{CLOCK}/available_clocksource"));
    let available = available.unwrap_or_default();
    let is_available = |name: &&str| available.split(' ').any(|it| it == *name);
    let advice = match FAST_CLOCKS.into_iter().find(is_available) {
        Some(better) => format!("Run: echo {better} > /{file}"),
        None => "No faster source is available. Look in dmesg for why the TSC is not.".to_owned(),
    };
    let found = format!("{current} is slow, and every duty cycle reads the clock");
    Status::Warn.because(found, advice)
}

#[cfg(test)]
mod tests {
    use taranis_cluster::node::Flag;

    use super::*;

    fn threads(flags: &[&str]) -> Threads {
        let flag = |it: &&str| Flag::parse(&format!("process.{it}")).unwrap();
        let flags: Vec<_> = flags.iter().map(flag).collect();
        Threads {
            allowed: (0..8).collect(),
            ..Threads::of(&NodeSettings::load(&[], |_| None, &flags).unwrap())
        }
    }

    #[track_caller]
    fn check(finding: &Finding, status: Status, part: &str) {
        assert_eq!(finding.status, status, "{finding:?}");
        assert!(format!("{finding:?}").contains(part), "{finding:?}");
    }

    #[test]
    fn pinned_threads_need_isolated_cores_of_their_own() {
        let (host, _root) = Host::with(&[
            (&format!("{CPU}/isolated"), "2-3,6"),
            ("sys/fs/cgroup/cpuset.cpus.isolated", "7"),
        ]);
        let cases: [(&[&str], _, _); 8] = [
            (&[], Status::Warn, "isolated cores 2,3,6,7"),
            (
                &["sender_core=3", "service_core=7", "helper_core=0"],
                Status::Ok,
                "3,7",
            ),
            (
                &["threading_mode=ONE_CORE", "conductor_core=2"],
                Status::Ok,
                "cores 2 are",
            ),
            (&["sender_core=4"], Status::Warn, "isolcpus=2,3,4,6,7 "),
            (
                &["sender_core=2", "receiver_core=2"],
                Status::Warn,
                "sender and receiver share",
            ),
            (
                &["sender_core=2", "helper_core=2"],
                Status::Warn,
                "helper threads share",
            ),
            (&["sender_core=8"], Status::Fail, "core 8"),
            (&["helper_core=9"], Status::Fail, "core 9"),
        ];
        for (flags, status, part) in cases {
            check(&isolation(&host, &threads(flags)), status, part);
        }
        let (bare, _root) = Host::with(&[]);
        check(
            &isolation(&bare, &threads(&[])),
            Status::Warn,
            "no core is isolated",
        );
    }

    #[test]
    fn only_the_governors_of_the_cores_in_use_matter() {
        let file = |core| format!("{CPU}/cpu{core}/cpufreq/scaling_governor");
        let (host, _root) = Host::with(&[(&file(0), "powersave"), (&file(1), "performance")]);
        let of = |flags| governor(&host, &threads(flags));
        check(&of(&[]), Status::Warn, "cpupower --cpu 0 ");
        check(&of(&["sender_core=1"]), Status::Ok, "performance");
        check(&of(&["sender_core=2"]), Status::Unknown, "firmware");
    }

    #[test]
    fn a_slow_clock_is_replaced_by_an_available_one() {
        for (current, available, status, part) in [
            ("tsc", "tsc hpet", Status::Ok, "tsc"),
            ("hpet", "hpet tsc", Status::Warn, "echo tsc > /sys/"),
            ("hpet", "hpet tsc-early", Status::Warn, "dmesg"),
        ] {
            let (host, _root) = Host::with(&[
                (&format!("{CLOCK}/current_clocksource"), current),
                (&format!("{CLOCK}/available_clocksource"), available),
            ]);
            check(&clock_source(&host), status, part);
        }
    }
}
