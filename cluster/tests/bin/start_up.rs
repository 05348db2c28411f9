//! Tests that a failure at start-up names its setting, and of a node on another process's driver.

#![expect(clippy::disallowed_types, reason = "a test takes a port away")]

use std::{
    fs,
    net::{TcpListener, UdpSocket},
    process::Stdio,
    thread,
};

use taranis_runtime::{
    signals::terminate,
    testing::{FreshDir, free_ports, peer::Peer},
};

use crate::{
    harness::{DriverProcess, TIMEOUT, output, taranis, text, until},
    messages::Killed,
    node::{MEMBERS, config},
    watching::look,
};

const ENDPOINTS: [&str; 5] = ["ingress", "consensus", "log", "catchup", "archive"];

/// Returns the setting for two members, of which the first has `endpoint` under `name`.
fn members_with(name: &str, endpoint: &str) -> String {
    let own = ENDPOINTS.map(|it| if it == name { endpoint } else { "127.0.0.1:0" });
    format!("cluster.members=0,{}|1{}", own.join(","), &MEMBERS[1..])
}

/// Runs a command with further settings, and checks its exit status and its single line of error.
fn fails(command: &str, settings: &[&str], status: i32, parts: &[&str]) {
    let (disk, shm) = (
        FreshDir::on_disk("bin-start"),
        FreshDir::in_shm("bin-start"),
    );
    let (config, dir) = (
        config(&disk),
        format!("driver.dir={}/driver", shm.path().display()),
    );
    let mut arguments = vec![
        command,
        "--config",
        &config,
        "--set",
        &dir,
        "--log-level=error",
    ];
    arguments.extend(settings.iter().flat_map(|setting| ["--set", setting]));
    let refused = output(&arguments);
    let stderr = text(&refused.stderr);
    assert!(
        parts.iter().all(|part| stderr.contains(part)),
        "{settings:?}: {stderr}"
    );
    assert_eq!(
        (refused.status.code(), stderr.lines().count()),
        (Some(status), 1),
        "{stderr}"
    );
}

#[test]
fn a_port_in_use_is_named_by_its_setting() {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let taken = &socket.local_addr().unwrap().to_string();
    let two = &members_with("", "");
    let channel = |key| format!("{key}=aeron:udp?endpoint={taken}");
    // Each command waits a while for its port, so they run side by side.
    thread::scope(|scope| {
        let check = |command, setting: String, named: String| {
            let parts = move || [named.clone(), "in use".to_owned()];
            scope.spawn(move || {
                fails(
                    command,
                    &[two, &setting],
                    1,
                    &parts().each_ref().map(String::as_str),
                );
            });
        };
        for name in ENDPOINTS {
            let named = format!("cluster.members, {name} endpoint `{taken}` of member 0: ");
            check("node", members_with(name, taken), named);
        }
        for (command, key) in [
            ("archive", "archive.control_channel"),
            ("node", "archive.replication_channel"),
            ("node", "cluster.ingress_channel"),
            ("node", "cluster.replication_channel"),
        ] {
            check(
                command,
                channel(key),
                format!("{key}=`aeron:udp?endpoint={taken}`: "),
            );
        }
        let named = format!("backup.endpoint=`{taken}`: ");
        check("backup", format!("backup.endpoint={taken}"), named);
        let setting = format!("driver.resolver_interface={taken}");
        scope.spawn(move || {
            let settings = [&setting, "driver.resolver_name=a"];
            fails("driver", &settings, 1, &["resolver_interface", "in use"]);
        });
    });
}

#[test]
fn an_address_that_is_not_of_this_machine_is_named_by_its_setting() {
    for name in ENDPOINTS {
        let named = format!("cluster.members, {name} endpoint `192.0.2.77:9002` of member 0: ");
        let parts = [&named, "192.0.2.77 is not an address of this machine"];
        fails("node", &[&members_with(name, "192.0.2.77:9002")], 1, &parts);
    }
    // The empty label makes the lookup fail without a name server.
    let parts = [
        "consensus endpoint `no..name:9003`",
        "expected a name of this machine",
    ];
    fails(
        "node",
        &[&members_with("consensus", "no..name:9003")],
        1,
        &parts,
    );
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().to_string();
    for endpoint in ["192.0.2.77:9404", "no..name:9404", &taken] {
        let setting = format!("process.metrics_endpoint={endpoint}");
        fails(
            "node",
            &[&setting],
            1,
            &[&format!("process.metrics_endpoint=`{endpoint}`: ")],
        );
    }
}

#[test]
fn an_invalid_channel_is_named_by_its_setting() {
    for (key, channel, fault) in [
        (
            "cluster.log_channel",
            "aeron:udp?term-length=7",
            "term length",
        ),
        ("cluster.consensus_channel", "aeron:udp?mtu=7", "mtu"),
        (
            "cluster.snapshot_channel",
            "aeron:ipc?linger=soon",
            "linger",
        ),
        (
            "cluster.ingress_channel",
            "aeron:udp?endpoint=nowhere",
            "nowhere",
        ),
    ] {
        let named = format!("{key}=`{channel}` is invalid: ");
        fails("node", &[&format!("{key}={channel}")], 2, &[&named, fault]);
    }
}

/// systemd does not restart a node after status 2, and an interface can appear late at boot.
#[test]
fn a_missing_interface_is_named_by_its_setting_and_is_no_invalid_setting() {
    for (key, channel, fault) in [
        (
            "cluster.ingress_channel",
            "aeron:udp?interface=192.0.2.77",
            "matching interface",
        ),
        (
            "archive.control_channel",
            "aeron:udp?endpoint=127.0.0.1:0|interface={none0}",
            "none0",
        ),
    ] {
        let named = format!("{key}=`{channel}`: ");
        fails("node", &[&format!("{key}={channel}")], 1, &[&named, fault]);
    }
}

#[test]
fn a_directory_that_cannot_be_written_is_named_by_its_setting() {
    let disk = FreshDir::on_disk("bin-start-dirs");
    fs::write(disk.join("file"), "").unwrap();
    let below_a_file = disk.join("file/below").display().to_string();
    // Even root cannot open a directory as the lock file.
    let unlockable = disk.join("unlockable");
    fs::create_dir_all(unlockable.join("taranis.lock/owners")).unwrap();
    for key in ["driver.dir", "archive.dir", "cluster.dir"] {
        for dir in [&below_a_file, unlockable.to_str().unwrap()] {
            let parts = [&format!("{key}=`{dir}`: "), "that this user can write to"];
            fails("node", &[&format!("{key}={dir}")], 1, &parts);
        }
    }
    for key in ["archive.mark_file_dir", "process.event_log_filename"] {
        let settings = [&format!("{key}={below_a_file}"), "driver.event_log=admin"];
        fails(
            "node",
            &settings,
            1,
            &[&format!("{key}=`{below_a_file}`: ")],
        );
    }
}

/// Runs a node twice on the driver in `dir`, and then one whose port is taken. Each starts while
/// the driver still has the streams of the one before.
fn nodes_come_and_go_on(dir: &str) {
    let (disk, port) = (FreshDir::on_disk("bin-no-driver"), free_ports(1)[0]);
    let config = config(&disk);
    let node = [
        "node",
        "--no-driver",
        "--dir",
        dir,
        "--config",
        &config,
        "--set",
    ];
    let members = format!(
        "cluster.members=0,127.0.0.1:{port}{}",
        ",127.0.0.1:0".repeat(4)
    );
    for number in 1..=2 {
        let mut command = taranis(&node);
        let mut running = Killed(command.arg(&members).stdout(Stdio::null()).spawn().unwrap());
        until("it leads", || {
            assert_eq!(running.0.try_wait().unwrap(), None);
            (look(dir, "health --expect leader").0 == 0).then_some(())
        });
        let (status, printed) = look(dir, &format!("auction bid --endpoints 0=127.0.0.1:{port}"));
        assert!(
            status == 0 && printed.starts_with(&format!("bid {number}: ")),
            "{printed}"
        );
        terminate(&mut running.0).unwrap();
        assert!(until("it ends", || running.0.try_wait().unwrap()).success());
        until("only the driver is left", || {
            let (status, printed) = look(dir, "health");
            (status == 0 && !printed.contains("member") && !printed.contains("archive"))
                .then_some(())
        });
    }
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let taken = socket.local_addr().unwrap();
    let members = format!(
        "cluster.members=0,127.0.0.1:0,{taken}{}",
        ",127.0.0.1:0".repeat(3)
    );
    let stderr = text(&output(&[&node[..], &[&members]].concat()).stderr);
    let named = format!("cluster.members, consensus endpoint `{taken}` of member 0: ");
    assert!(
        stderr.contains(&named) && !stderr.contains("taranis: ,"),
        "{stderr}"
    );
}

#[test]
fn a_node_uses_a_running_driver_and_leaves_it_running() {
    let driver = DriverProcess::start("bin-no-driver", &[]);
    nodes_come_and_go_on(driver.dir());
}

#[test]
fn a_node_uses_a_running_java_driver() {
    let fresh = FreshDir::in_shm("bin-java-driver");
    let dir = fresh.path().to_str().unwrap();
    let Some(mut driver) = Peer::java("../transport/tests/peers/DriverPeer.java", &[dir]) else {
        return;
    };
    driver.ready(TIMEOUT).unwrap();
    nodes_come_and_go_on(dir);
}
