//! Tests of the checks of pinned cores, on a copy of `/sys` and `/proc` that each test spoils in one way.

use std::fs;

use taranis_runtime::{pin::Core, testing::FreshDir};

use super::{
    cpu::{CPU, Threads},
    *,
};
use crate::node::Flag;

const PINNED: &str = "data_path_core=2";

/// Returns `/proc/interrupts` with these counts of core 2 for a disk's queue and a card's. Core 1 is
/// offline there, so that the columns are not the cores' numbers.
fn interrupts(disk: u32, card: u32) -> String {
    format!(
        "       CPU0  CPU2  CPU3\n\
         \x20 0:     44     0     0  IR-IO-APIC    2-edge      timer\n\
         \x2041:      0 {disk}    0  IR-PCI-MSIX-0000:01:00.0    3-edge      nvme0q3\n\
         \x2060: 123456 {card}    0  IR-PCI-MSIX-0000:41:00.0    1-edge      eth0-TxRx-0\n\
         \x2061:      0     0     0  IR-PCI-MSIX-0000:81:00.0    1-edge      eth1-TxRx-0\n\
         LOC: 999999  1234  1234   Local timer interrupts\n\
         ERR:      0"
    )
}

/// Returns `/proc/stat` after `elapsed` clock ticks, in `busy` of which core 6 was busy.
fn stat(elapsed: u32, busy: u32) -> String {
    let idle = 900 + elapsed - busy;
    format!("cpu  9 9 9 9 9 9 9 0 0 0\ncpu6 {busy} 0 100 {idle} 0 0 0 0 0 0\nintr 1 2 3")
}

/// A host with two NUMA nodes of four physical cores each, after tuned's `cpu-partitioning` with
/// `isolated_cores=2,3,6,7,10,11,14,15`. That profile does not use `isolcpus`.
struct TunedHost(Host, FreshDir);

impl TunedHost {
    fn new() -> Self {
        let cmdline = "ro skew_tick=1 nohz=on nohz_full=2,3,6,7,10,11,14,15 \
                       tuned.non_isolcpus=00000000,00003333 intel_pstate=disable nosoftlockup";
        let (host, root) = Host::with(&[
            ("proc/cmdline", cmdline),
            ("proc/stat", &stat(0, 0)),
            ("proc/interrupts", &interrupts(17, 5)),
            ("proc/irq/default_smp_affinity", "3333"),
            ("proc/irq/0/smp_affinity_list", "0-15"),
            ("proc/irq/0/effective_affinity_list", "0"),
            ("proc/irq/41/effective_affinity_list", "2"),
            ("proc/irq/60/effective_affinity_list", "0"),
            ("proc/irq/61/effective_affinity_list", "2"),
            (&format!("{CPU}/online"), "0-15"),
            (&format!("{CPU}/isolated"), ""),
            (&format!("{CPU}/nohz_full"), "2-3,6-7,10-11,14-15"),
            ("sys/devices/system/node/online", "0-1"),
            ("sys/devices/system/node/node0/cpulist", "0-7"),
            ("sys/devices/system/node/node1/cpulist", "8-15"),
            ("sys/class/net/eth0/device/numa_node", "0"),
            ("sys/class/net/eth0/operstate", "up"),
            ("sys/class/net/eth1/device/numa_node", "1"),
            ("sys/class/net/eth1/operstate", "down"),
        ]);
        let tuned = Self(host, root);
        for core in 0..16 {
            let siblings = format!("{},{}", core & !4, core | 4);
            tuned.write(
                &format!("{CPU}/cpu{core}/topology/thread_siblings_list"),
                &siblings,
            );
            let governor = format!("{CPU}/cpu{core}/cpufreq/scaling_governor");
            tuned.write(&governor, "performance");
        }
        tuned
    }

    fn write(&self, file: &str, text: &str) {
        self.0.write(file, text);
    }

    /// Returns the findings that are not `ok`, as the command prints them.
    fn complaints_during(&self, flags: &str, interfaces: &[&str], pause: impl FnOnce()) -> String {
        let flag = |it| Flag::parse(&format!("process.{it}")).unwrap();
        let flags: Vec<_> = flags.split_whitespace().map(flag).collect();
        let settings = NodeSettings::load(&[], |_| None, &flags).unwrap();
        let threads = Threads::of(&settings, &(0..16).map(Core).collect::<Vec<_>>());
        let interfaces = interfaces.iter().map(ToString::to_string).collect();
        let mut findings = of_cores(&self.0, &threads, OwnNode::Stopped, || interfaces, pause);
        assert_eq!(findings.len(), 7);
        findings.retain(|(_, it)| it.status != Status::Ok);
        let text = Report(findings).to_text();
        let lines = text.lines().take_while(|line| !line.is_empty());
        let words: Vec<_> = lines.flat_map(str::split_whitespace).collect();
        words.join(" ")
    }

    fn complaints(&self, flags: &str) -> String {
        self.complaints_during(flags, &["eth0"], || self.write("proc/stat", &stat(25, 0)))
    }
}

/// Checks that there is one complaint, which begins with `start` and has `advice`.
#[track_caller]
fn assert_only(complaints: &str, start: &str, advice: &str) {
    let parts: Vec<_> = complaints.split(" -> ").collect();
    assert!(
        matches!(parts[..], [found, its] if found.starts_with(start) && its.contains(advice)),
        "{complaints}"
    );
}

#[test]
fn a_host_that_tuned_has_partitioned_is_accepted() {
    let host = TunedHost::new();
    for flags in [
        PINNED,
        "data_path_core=2 helper_core=1",
        "sender_core=2 receiver_core=3",
    ] {
        assert_eq!(host.complaints(flags), "", "{flags}");
    }
    let unpinned = "warn isolated-cores no thread is pinned to the isolated cores 2,3,6,7,10,";
    assert_only(&host.complaints(""), unpinned, "process.data_path_core");
    let housekeeping = host.complaints("data_path_core=0");
    for check in ["isolated-cores", "smt-siblings", "timer-tick", "interrupts"] {
        let warning = format!("warn {check}");
        assert!(housekeeping.contains(&warning), "{housekeeping}");
    }
    let contradiction = host.complaints("data_path_core=2 sender_core=3");
    let failure = "fail isolated-cores process.sender_core=`3` pins an agent";
    assert_only(&contradiction, failure, "does not start");
}

#[test]
fn a_thread_of_another_process_on_a_pinned_core_is_named() {
    let host = TunedHost::new();
    let add = |pid: u32, name: &str, memory: &str, cores: &str| {
        let status = format!("Name:\t{name}\n{memory}Cpus_allowed_list:\t{cores}");
        host.write(&format!("proc/{pid}/task/1/status"), &status);
    };
    // No real process has these ids.
    let (memory, [kernel, free, elsewhere, first, second]) =
        ("VmSize:\t9 kB\n", [1, 2, 3, 4, 5].map(|it| 9_000_000 + it));
    add(kernel, "ksoftirqd/2", "", "2");
    add(free, "sshd", memory, "2-3");
    add(elsewhere, "data-path", memory, "3");
    add(std::process::id(), "taranis", memory, "2");
    assert_eq!(host.complaints(PINNED), "");

    add(first, "data-path", memory, "2");
    let named = |pid| {
        format!("other threads are pinned to these cores: data-path of process {pid} on core 2")
    };
    let start = format!("warn other-threads {}", named(first));
    assert_only(&host.complaints(PINNED), &start, "its own cores");
    let flag = Flag::parse(&format!("process.{PINNED}")).unwrap();
    let settings = NodeSettings::load(&[], |_| None, &[flag]).unwrap();
    let threads = Threads::of(&settings, &[0, 2].map(Core));
    let check = |own| other_threads::check(&host.0, &threads, own);
    for own in [
        OwnNode::Running(first.into()),
        OwnNode::Running(1),
        OwnNode::Unknown,
    ] {
        assert_eq!(check(own).status, Status::Ok, "{own:?}");
    }
    add(second, "data-path", memory, "2");
    assert_eq!(check(OwnNode::Running(second.into())).found, named(first));
    assert_eq!(check(OwnNode::Unknown).found, named(second));
}

#[test]
fn a_sibling_must_be_isolated_empty_and_idle() {
    let host = TunedHost::new();
    let sibling = |state: &str| format!("warn smt-siblings the sibling 6 of core 2 {state}");
    let with_ticks =
        |busy| host.complaints_during(PINNED, &[], || host.write("proc/stat", &stat(25, busy)));
    assert_only(&with_ticks(20), &sibling("is 80% busy"), "cores 6 ");
    host.write("proc/stat", &stat(0, 0));
    assert_eq!(with_ticks(1), "");
    let pair = host.complaints("sender_core=2 receiver_core=6");
    assert_only(&pair, &sibling("runs receiver"), "cores 6 ");
    let helpers = host.complaints("data_path_core=2 helper_core=6");
    assert_only(&helpers, &sibling("runs the helper threads"), "nosmt");
    host.write("proc/cmdline", "tuned.non_isolcpus=00003373");
    let open = sibling("is not isolated");
    assert_only(&host.complaints(PINNED), &open, "nosmt");
    host.write(&format!("{CPU}/cpu2/topology/thread_siblings_list"), "2");
    assert_eq!(host.complaints(PINNED), "");
}

#[test]
fn a_pinned_core_must_be_tickless() {
    let host = TunedHost::new();
    let file = format!("{CPU}/nohz_full");
    let found = "warn timer-tick the timer tick interrupts the pinned cores 2";
    for (text, advice) in [
        ("3", "Boot with nohz_full=2,3."),
        ("(null)", "Boot with nohz_full=2."),
    ] {
        host.write(&file, text);
        assert_only(&host.complaints(PINNED), found, advice);
    }
    fs::remove_file(host.1.join(&file)).unwrap();
    assert_only(&host.complaints(PINNED), found, "CONFIG_NO_HZ_FULL");
}

#[test]
fn the_timer_of_an_arm_core_is_no_device_although_it_has_a_number() {
    let host = TunedHost::new();
    let table = |line: &str, count: u32| {
        let card = " 60: 9 0 ITS-MSI 81921 Edge eth0";
        format!("CPU0 CPU2\n{card}\n 11: 9 {count} {line}\nIPI0: 9 {count} Rescheduling interrupts")
    };
    host.write("proc/irq/11/smp_affinity_list", "0-15");
    for (line, is_device) in [
        ("GICv3 27 Level arch_timer", false),
        ("GICv2 30 Level arch_timer", false),
        ("GICv3 23 Level arm-pmu", false),
        ("GICv3 33 Level uart-pl011", true),
        ("ITS-MSI 27 Edge eth1", true),
    ] {
        host.write("proc/interrupts", &table(line, 5));
        let fire = || host.write("proc/interrupts", &table(line, 6));
        let complaints = host.complaints_during(PINNED, &[], fire);
        assert_eq!(!complaints.is_empty(), is_device, "{line}: {complaints}");
    }
}

#[test]
fn interrupts_that_fire_or_may_fire_on_a_pinned_core_are_named() {
    let host = TunedHost::new();
    let found = |it| format!("warn interrupts devices interrupt pinned cores: {it} on core 2");
    let advice = "echo 0,1,4,5,8,9,12,13 > /proc/irq/";
    let fire = || host.write("proc/interrupts", &interrupts(18, 5));
    let fired = host.complaints_during(PINNED, &[], fire);
    assert_only(&fired, &found("41 (nvme0q3)"), advice);

    let effective = "proc/irq/60/effective_affinity_list";
    host.write(effective, "2");
    let card = found("60 (eth0-TxRx-0)");
    assert_only(&host.complaints(PINNED), &card, advice);
    host.write(effective, "");
    host.write("proc/irq/60/smp_affinity_list", "0-3");
    assert_only(&host.complaints(PINNED), &card, advice);

    host.write(effective, "0");
    host.write("proc/irq/default_smp_affinity", "ffff");
    let open = "warn interrupts the kernel may send new interrupts to the pinned cores 2";
    assert_only(&host.complaints(PINNED), open, "irqaffinity=0,1,4,5,8,");
}

#[test]
fn the_card_in_use_must_be_on_the_node_of_the_threads_with_sockets() {
    let host = TunedHost::new();
    let with = |flags, interfaces| host.complaints_during(flags, interfaces, || ());
    let far = "numa-node eth1 is on NUMA node 1, but the pinned cores 2 are not";
    let (warning, advice) = (format!("warn {far}"), "node 1: 8,9,10,");
    host.write("sys/class/net/bond0.7/lower_bond0", "");
    host.write("sys/class/net/bond0/lower_eth0", "");
    host.write("sys/class/net/bond0/lower_eth1", "");
    assert_only(&with(PINNED, &["eth1"]), &warning, advice);
    assert_only(&with(PINNED, &["bond0.7"]), &warning, advice);
    assert_eq!(with("data_path_core=10", &["eth1"]), "");
    assert_eq!(with("receiver_core=10 archive_core=2", &["eth1"]), "");
    assert_eq!(with(PINNED, &["lo"]), "");
    assert_only(&with(PINNED, &["veth0"]), "unknown numa-node", "host");

    // The settings of a driver do not say which card it will use.
    assert_eq!(with(PINNED, &[]), "");
    host.write("sys/class/net/eth1/operstate", "up");
    assert_only(&with(PINNED, &[]), &format!("unknown {far}"), "only if");
    host.write("sys/class/net/eth0/operstate", "down");
    assert_only(&with(PINNED, &[]), &warning, advice);
    host.write("sys/devices/system/node/online", "0");
    assert_eq!(with(PINNED, &["eth1"]), "");
}

#[test]
fn a_members_interface_is_found_by_its_address() {
    let flag = Flag::parse("cluster.members=0,127.0.0.1:1,a:2,127.0.0.1:3,a:0,a:5").unwrap();
    let member = NodeSettings::load(&[], |_| None, &[flag]).unwrap();
    assert_eq!(Vec::from_iter(numa::interfaces_of(&member)), ["lo"]);
    assert!(numa::interfaces_of(&NodeSettings::default()).is_empty());
}

#[test]
fn what_a_host_does_not_show_is_unknown() {
    let (host, root) = Host::with(&[("proc/interrupts", ""), ("proc/stat", "cpu2 x")]);
    let complaints = TunedHost(host, root).complaints_during(PINNED, &[], || ());
    for check in "smt-siblings timer-tick interrupts numa-node".split(' ') {
        let unknown = format!("unknown {check}");
        assert!(complaints.contains(&unknown), "{complaints}");
    }
}
