//! The checks of the processor: core isolation, the frequency governor and the clock source.

use std::collections::BTreeSet;

use taranis_runtime::{layout::ThreadSpec, pin::Core};

use super::{Finding, Host, Status};
use crate::node::{
    NodeSettings,
    checks::host::cores_in_mask,
    settings::{cores::thread_layout, threading_mode::HELPERS},
};

pub(super) const CPU: &str = "sys/devices/system/cpu";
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
    /// The pinned threads on the path of a message, with their cores.
    pinned: Vec<(ThreadSpec, usize)>,
    /// The core of the helper threads, if they are pinned.
    helper: Option<usize>,
    /// The cores that a process may use.
    allowed: BTreeSet<usize>,
    /// Why a node would refuse the settings for its cores.
    refusal: Option<String>,
}

impl Threads {
    pub(super) fn of(settings: &NodeSettings, allowed: &[Core]) -> Self {
        let is_helper = |thread: &ThreadSpec| {
            let first = thread.roles.first().map(String::as_str);
            first.is_some_and(|role| HELPERS.contains(&role))
        };
        let layout = thread_layout(settings, allowed);
        let refusal = layout.as_ref().err().map(ToString::to_string);
        let threads = layout.into_iter().flat_map(|it| it.threads);
        let (helpers, others): (Vec<_>, _) = threads.partition(is_helper);
        let with_core = |thread: ThreadSpec| thread.core.map(|core| (thread, core.0));
        Self {
            pinned: others.into_iter().filter_map(with_core).collect(),
            helper: helpers.iter().find_map(|it| Some(it.core?.0)),
            allowed: allowed.iter().map(|core| core.0).collect(),
            refusal,
        }
    }

    pub(super) fn cores(&self) -> BTreeSet<usize> {
        self.pinned.iter().map(|(_, core)| *core).collect()
    }

    /// Returns the cores of the sender and the receiver, or all pinned cores if they have none.
    pub(super) fn network_cores(&self) -> BTreeSet<usize> {
        let has_sockets = |role: &String| role == "sender" || role == "receiver";
        let threads =
            (self.pinned.iter()).filter(|(thread, _)| thread.roles.iter().any(has_sockets));
        let cores: BTreeSet<_> = threads.map(|(_, core)| *core).collect();
        if cores.is_empty() {
            self.cores()
        } else {
            cores
        }
    }

    /// Returns the names of the threads that are pinned to a core.
    pub(super) fn names_on(&self, core: usize) -> Vec<&str> {
        let pinned = self.pinned.iter().filter(|(_, its)| *its == core);
        let helper = (self.helper == Some(core)).then_some("the helper threads");
        let names = pinned.map(|(thread, _)| thread.name.as_str());
        names.chain(helper).collect()
    }
}

pub(super) fn list<'a>(cores: impl IntoIterator<Item = &'a usize>) -> String {
    let cores: Vec<_> = cores.into_iter().map(usize::to_string).collect();
    cores.join(",")
}

fn kernel_parameters(cores: &str) -> String {
    format!("Boot with isolcpus={cores} nohz_full={cores} rcu_nocbs={cores}")
}

/// Returns the cores that `isolcpus`, a cpuset partition or tuned keeps free of other processes.
pub(super) fn isolated_cores(host: &Host) -> BTreeSet<usize> {
    let mut isolated = host.cores(&format!("{CPU}/isolated"));
    isolated.extend(host.cores("sys/fs/cgroup/cpuset.cpus.isolated"));
    // The profile `cpu-partitioning` confines systemd, and so all processes, to this mask.
    let parameters = host.read("proc/cmdline").unwrap_or_default();
    let mut parameters = parameters.split_whitespace();
    let mask = parameters.find_map(|it| it.strip_prefix("tuned.non_isolcpus="));
    if let Some(shared) = mask.map(cores_in_mask).filter(|it| !it.is_empty()) {
        isolated.extend(host.cores(&format!("{CPU}/online")).difference(&shared));
    }
    isolated
}

pub(super) fn isolation(host: &Host, threads: &Threads) -> Finding {
    if let Some(refusal) = &threads.refusal {
        let advice = "A node does not start with these settings.";
        return Status::Fail.because(refusal.replace('\n', ". "), advice);
    }
    let (isolated, cores) = (isolated_cores(host), threads.cores());
    let mut all = cores.iter().chain(&threads.helper);
    if let Some(core) = all.find(|core| !threads.allowed.contains(core)) {
        return Status::Fail.because(
            format!("a thread is pinned to core {core}, which the node may not use"),
            format!("Set process.*_core to one of {}.", list(&threads.allowed)),
        );
    }
    let pin = "set process.data_path_core, or pin each thread with sender_core and the like";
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
        let names = threads.names_on(core);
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
        return Finding::unreadable(&file);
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
    use crate::node::Flag;

    use super::*;

    fn threads(flags: &[&str]) -> Threads {
        let flag = |it: &&str| Flag::parse(&format!("process.{it}")).unwrap();
        let flags: Vec<_> = flags.iter().map(flag).collect();
        let settings = NodeSettings::load(&[], |_| None, &flags).unwrap();
        Threads::of(&settings, &(0..8).map(Core).collect::<Vec<_>>())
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
