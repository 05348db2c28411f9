//! Tests of the threads that the settings for cores give on made-up machines.

use taranis_runtime::{
    io::BlockingWorker,
    layout::{Placement, assign},
    testing::FreshDir,
};

use super::*;
use crate::node::{Flag, ProcessRole, unused_variables};

const MEMBER: &str = "chores resolver signals conductor sender receiver keys flushes \
                      archive-conductor consensus-client consensus consensus-admin service-client \
                      service service-1-client service-1 marks pulse";
/// The cpuset of a pod.
const POD: [Core; 3] = [Core(4), Core(5), Core(300)];

fn load(flags: &str) -> NodeSettings {
    let flag = |it| Flag::parse(&format!("process.{it}")).unwrap();
    let flags: Vec<_> = flags.split(' ').map(flag).collect();
    NodeSettings::read(&[], |_| None, &flags).unwrap()
}

fn resolve(flags: &str, cpuset: &[Core], inherited: &[Core]) -> Result<Threading, String> {
    let settings = load(flags);
    let resolved = settings.process.resolve(cpuset, inherited);
    resolved.map_err(|faults| NodeError::Settings(faults).to_string())
}

/// Returns each thread's name, core and roles.
fn threads(flags: &str, roles: &'static str, cpuset: &[Core]) -> Vec<String> {
    let mut agents = Agents::new();
    for role in roles.split(' ') {
        agents.push((role, Box::new(BlockingWorker::new().0)));
    }
    let threading = resolve(flags, cpuset, cpuset).unwrap();
    let show = |AgentGroup { thread, agents }: AgentGroup| {
        assert_eq!(thread.idle == IdleStrategy::BusySpin, thread.name == THREAD);
        let roles: Vec<_> = agents.iter().map(|(role, _)| *role).collect();
        let core = thread.core.map(|core| format!(" on {}", core.0));
        let core = core.unwrap_or_default();
        format!("{}{core}: {}", thread.name, roles.join(" "))
    };
    let groups = threading.place(agents, cpuset).unwrap();
    groups.into_iter().map(show).collect()
}

#[test]
fn the_data_path_has_one_thread_in_every_mode_and_on_every_machine() {
    for mode in ["DEDICATED", "SHARED_NETWORK", "SHARED", "ONE_CORE", "AUTO"] {
        for count in [2, 6, 384] {
            let (cpuset, last) = ((0..count).map(Core).collect::<Vec<_>>(), count - 1);
            let flags = format!("threading_mode={mode} data_path_core={last}");
            let data_path = format!(
                "data-path on {last}: conductor sender receiver archive-conductor consensus-client \
                 consensus consensus-admin service-client service service-1-client service-1"
            );
            let expected = [
                "aeron-md-nra: chores signals",
                "name-resolver: resolver",
                "flushes: flushes marks",
                "keys: keys",
                "pulse: pulse",
                &data_path,
            ];
            assert_eq!(threads(&flags, MEMBER, &cpuset), expected, "{flags}");
        }
    }
}

#[test]
fn a_process_with_part_of_a_member_spins_on_that_part() {
    let of = |roles| threads("data_path_core=5 helper_core=4", roles, &POD);
    let helper = "aeron-md-nra on 4: chores";
    assert_eq!(
        of("chores conductor sender receiver"),
        [helper, "data-path on 5: conductor sender receiver"]
    );
    assert_eq!(
        of("chores archive-conductor"),
        [helper, "data-path on 5: archive-conductor"]
    );
    assert_eq!(of("chores"), [helper]);
}

#[test]
fn a_dedicated_archive_keeps_only_the_thread_of_its_replayer() {
    let roles = "archive-conductor archive-recorder archive-replayer consensus";
    assert_eq!(
        threads("data_path_core=5 replayer_core=4", roles, &POD),
        [
            "archive-replayer on 4: archive-replayer",
            "data-path on 5: archive-conductor archive-recorder consensus"
        ]
    );
}

#[test]
fn offsets_apply_to_every_setting_for_a_core() {
    let rows = <Process as taranis_runtime::config::Settings>::rows().iter();
    let keys: Vec<_> = rows.filter(|row| row.key.ends_with("_core")).collect();
    assert_eq!(keys.len(), 10);
    for key in keys.iter().map(|row| row.key) {
        let settings = load(&format!("cpuset_offsets=true {key}=2"));
        let threads = thread_layout(&settings, &POD).unwrap().threads;
        let mut cores: Vec<_> = threads.iter().filter_map(|it| it.core).collect();
        cores.dedup();
        assert_eq!(cores, [Core(300)], "{key}");

        let refusal = resolve(&format!("cpuset_offsets=true {key}=3"), &POD, &POD).unwrap_err();
        let key = key.replace("chores", "helper");
        assert_eq!(
            refusal,
            format!(
                "process.{key}=`3` is invalid; with process.cpuset_offsets, expected an index below \
                 3 into this process's cores [4, 5, 300]"
            )
        );
    }
}

#[test]
fn offsets_are_turned_on_by_either_of_aerons_variables() {
    for name in [
        "AERON_DRIVER_CPUSET_AFFINITY",
        "AERON_THREAD_AFFINITY_USE_CPUSET_OFFSETS",
    ] {
        let lookup = |variable: &str| (variable == name).then(|| "true".to_owned());
        let settings = NodeSettings::read(&[], lookup, &[]).unwrap();
        assert!(settings.process.cpuset_offsets, "{name}");
        assert_eq!(unused_variables(vec![name.to_owned()]).unwrap(), []);
    }
}

#[test]
fn settings_that_contradict_the_data_path_are_refused() {
    let refusal = |flag: &str| resolve(&format!("data_path_core=5 {flag}"), &POD, &POD).err();
    let agents = "conductor sender receiver archive recorder consensus service";
    for agent in agents.split(' ') {
        let expected = format!(
            "process.{agent}_core=`4` pins an agent that process.data_path_core=`5` runs; expected \
             only one of the two"
        );
        assert_eq!(refusal(&format!("{agent}_core=4")), Some(expected));
    }
    for thread in agents.split(' ').chain(["shared", "sharednetwork"]) {
        for idle in ["yield", "sleep-ms", "backoff", "spin", "noop"] {
            let start = format!("process.{thread}_idle_strategy=`{idle}` pauses an agent");
            let refusal = refusal(&format!("{thread}_idle_strategy={idle}"));
            let pauses = ["yield", "sleep-ms"].contains(&idle);
            assert_eq!(
                refusal.map(|it| it.starts_with(&start)),
                pauses.then_some(true),
                "{start}"
            );
        }
    }
    for key in ["helper_core", "replayer_core"] {
        let shared = refusal(&format!("{key}=5")).unwrap();
        assert!(shared.contains("would share the core"), "{shared}");
        assert_eq!(refusal(&format!("{key}=4")), None);
    }
}

#[test]
fn the_core_must_be_in_the_cpuset_and_leave_another() {
    let refusal = |flags, cpuset, inherited| resolve(flags, cpuset, inherited).unwrap_err();
    let (first, offset) = (&POD[..1], "cpuset_offsets=true data_path_core=0");
    for (found, expected) in [
        (
            refusal("data_path_core=0", &POD[..], &POD[..]),
            "one of this process's cores [4, 5, 300], or an index",
        ),
        (refusal(offset, first, first), "may use only core 4"),
        (refusal(offset, &POD, first), "mask has only core 4"),
    ] {
        assert!(found.starts_with("process.data_path_core=`0` "), "{found}");
        assert!(found.contains(expected), "{found}");
    }
    // An isolated core is in the cpuset, but not in the affinity mask.
    let isolated = resolve("data_path_core=300", &POD, first).unwrap();
    assert_eq!(isolated.pinned_cores(), [Core(300)]);
}

#[test]
fn an_invoking_thread_takes_the_whole_data_path_or_none_of_it() {
    let threading = resolve("data_path_core=5", &POD, &POD).unwrap();
    let check = |invoked: &[&str], others: &[&str], core: Option<usize>| {
        let checked = threading.check_invoked(invoked, others, core.map(Core));
        checked.err().map(|it| it.to_string()).unwrap_or_default()
    };
    let (path, rest) = (["sender", "consensus"], ["chores", "archive-replayer"]);
    assert_eq!(check(&path, &rest, None), "");
    assert_eq!(check(&path, &rest, Some(5)), "");
    assert_eq!(check(&["gateway"], &path, Some(4)), "");
    for (found, expected) in [
        (check(&path[1..], &path[..1], None), "`sender` is not"),
        (check(&["sender", "flushes"], &[], None), "`flushes` is"),
        (check(&path, &rest, Some(4)), "is pinned to core 4"),
        (check(&["gateway"], &path, Some(5)), "spins on core 5"),
    ] {
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn a_core_whose_agents_are_all_invoked_is_named_unless_the_caller_is_on_it() {
    let unused = |flags: &str, invoked: &[&'static str], caller: Option<usize>| {
        let threading = resolve(flags, &POD, &POD).unwrap();
        let others = MEMBER.split(' ').filter(|it| !invoked.contains(it));
        let (roles, pinned) = ([invoked.to_vec(), others.collect()], [("feed", Core(4))]);
        let found = threading.unused_when_invoked(&roles, pinned.into_iter(), caller.map(Core));
        found.join(" ")
    };
    let dedicated = "threading_mode=DEDICATED consensus_core=5 sender_core=4";
    let module = ["consensus-client", "consensus", "consensus-admin"];
    assert_eq!(unused(dedicated, &module, None), "process.consensus_core");
    assert_eq!(
        unused(dedicated, &module, Some(4)),
        "process.consensus_core"
    );
    assert_eq!(unused(dedicated, &module, Some(5)), "");
    assert_eq!(unused(dedicated, &module[1..], None), "");
    assert_eq!(unused(dedicated, &["sender"], None), "process.sender_core");
    assert_eq!(
        unused(dedicated, &["feed"], None),
        "`AgentThread::Pinned` of `feed`"
    );
    assert_eq!(unused(dedicated, &["feed"], Some(4)), "");
    let (shared, driver) = ("threading_mode=SHARED conductor_core=5", ["conductor"]);
    assert_eq!(unused(shared, &driver, None), "");
    let all: Vec<_> = MEMBER.split(' ').collect();
    assert_eq!(unused(shared, &all, None), "process.conductor_core");
}

#[test]
fn the_keys_are_printed_and_read_back_and_an_error_names_its_line() {
    let settings = load("data_path_core=8191 cpuset_offsets=true");
    let fresh = FreshDir::on_disk("node-core-keys");
    let (file, text) = (fresh.join("node.toml"), settings.to_toml());
    std::fs::write(&file, &text).unwrap();
    let read = NodeSettings::read(&[file], |_| None, &[]).unwrap();
    assert_eq!(read.process, settings.process);
    assert_ne!(read, NodeSettings::default());
    let line = text.lines().position(|it| it == "data_path_core = 8191");
    let place = format!("node.toml:{}", line.unwrap() + 1);
    let refusal = read.check(ProcessRole::Driver).unwrap_err().to_string();
    assert!(refusal.contains(&place), "{refusal}");
}

/// A thread that sleeps on a commit's path adds its wake-up to every round trip.
#[test]
fn in_each_layout_of_the_manual_every_agent_that_a_commit_waits_for_spins() {
    let page = include_str!("../../../../../docs/threading.md");
    let blocks: Vec<_> = page.split("```toml\n").skip(1).collect();
    assert_eq!(blocks.len(), 3);
    let (fresh, cores) = (FreshDir::on_disk("node-manual-layouts"), 0..32);
    let (file, cores) = (fresh.join("node.toml"), Vec::from_iter(cores.map(Core)));
    for block in blocks {
        let text = block.split("```").next().unwrap();
        std::fs::write(&file, text).unwrap();
        let settings = NodeSettings::read(std::slice::from_ref(&file), |_| None, &[]).unwrap();
        let recorder = match text.contains("[archive]\nthreading_mode = \"DEDICATED\"") {
            true => "archive-recorder",
            false => "archive-conductor",
        };
        let roles = ["receiver", "consensus", "sender", recorder, "service"];
        let layout = thread_layout(&settings, &cores).unwrap();
        for Placement { spec, .. } in assign(&layout, &roles, &cores).unwrap() {
            let spins = matches!(spec.idle, IdleStrategy::NoOp | IdleStrategy::BusySpin);
            assert!(spins && spec.core.is_some(), "{spec:?}");
        }
    }
}
