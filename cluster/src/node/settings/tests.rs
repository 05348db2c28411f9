//! Tests of reading and checking a node's settings.

use std::fs;

use taranis_runtime::{config::Bytes, testing::FreshDir};

use super::*;

#[test]
fn later_layers_win() {
    let fresh = FreshDir::on_disk("node-layers");
    let (one, two) = (fresh.join("one.toml"), fresh.join("two.toml"));
    fs::write(
        &one,
        "[driver]\nmtu_length = 2048\nipc_mtu_length = 2048\nmax_resend = 5\n",
    )
    .unwrap();
    fs::write(
        &two,
        "[driver]\nipc_mtu_length = 4096\nterm_buffer_length = \"1m\"\n",
    )
    .unwrap();
    let lookup = |name: &str| match name {
        "AERON_TERM_BUFFER_LENGTH" => Some("2m".to_owned()),
        "AERON_MTU_LENGTH" => Some("8192".to_owned()),
        "USER" => Some("me".to_owned()),
        _ => None,
    };
    let flags = [Flag::parse("driver.mtu_length=1024").unwrap()];
    let settings = NodeSettings::load(&[one, two], lookup, &flags).unwrap();
    let driver = &settings.driver;
    assert_eq!(driver.max_resend, 5);
    assert_eq!(driver.ipc_mtu_length, Bytes(4096));
    assert_eq!(driver.term_buffer_length, Bytes(2 << 20));
    assert_eq!(driver.mtu(), Bytes(1024));
    assert_eq!(settings.aeron_dir(), Path::new("/dev/shm/aeron-me"));
}

/// Printed settings parse back to the same values, including values that need escaping.
#[test]
fn all_settings_round_trip_through_a_file() {
    let fresh = FreshDir::on_disk("node-print");
    let mut settings = NodeSettings::default();
    let members = "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,b:5";
    settings.cluster.set("members", members).unwrap();
    settings.cluster.set("election_timeout", "500ms").unwrap();
    settings.archive.set("write_mode", "direct").unwrap();
    settings.driver.dir = Some(PathBuf::from("/a \"b\" \\c"));
    let file = fresh.join("node.toml");
    let text = settings.to_toml();
    fs::write(&file, &text).unwrap();
    let read = NodeSettings::load(std::slice::from_ref(&file), |_| None, &[]).unwrap();
    assert_eq!(read, settings);
    assert!(
        text.lines()
            .all(|line| line.len() < 160 || !line.starts_with('#'))
    );
    assert!(text.contains(
        "# How long a ballot in an election may take. Allowed: a duration from 1ms. Environment:"
    ));
}

fn complaints(settings: &NodeSettings, purpose: ProcessRole) -> Vec<String> {
    let refused = settings.check(purpose).unwrap_err();
    refused.to_string().lines().map(str::to_owned).collect()
}

#[test]
fn required_settings_depend_on_the_process_role_and_a_missing_one_names_the_file() {
    let fresh = FreshDir::on_disk("node-needed");
    let file = fresh.join("node.toml");
    fs::write(&file, "").unwrap();
    let name = file.display();
    let settings = NodeSettings::load(std::slice::from_ref(&file), |_| None, &[]).unwrap();
    settings.check(ProcessRole::Driver).unwrap();
    for (purpose, needed) in [
        (ProcessRole::Archive, "archive.control_channel"),
        (ProcessRole::Node, "cluster.members"),
    ] {
        let begin = format!("{name}: {needed} is not set; expected ");
        let text = &complaints(&settings, purpose)[0];
        assert!(text.starts_with(&begin), "{text}");
        let text = &complaints(&NodeSettings::default(), purpose)[0];
        assert!(text.starts_with(needed), "{text}");
    }
}

#[test]
fn syncing_needs_frame_checksums_and_a_member_needs_sector_checksums() {
    let with = |values: &[(&str, &str)]| {
        let mut settings = NodeSettings::default();
        let members = ("cluster.members", "0,a:1,a:2,a:3,a:0,a:5");
        for (key, value) in [members].iter().chain(values) {
            settings.set(key, value).unwrap();
        }
        settings.filled()
    };
    let bare = ("archive.record_checksum", "none");
    for purpose in [ProcessRole::Archive, ProcessRole::Node] {
        for level in ["1", "2"] {
            let faults = complaints(&with(&[bare, ("archive.file_sync_level", level)]), purpose);
            assert!(
                faults[0].contains("archive.record_checksum=`none`"),
                "{faults:?}"
            );
        }
        with(&[bare, ("archive.file_sync_level", "0")])
            .check(purpose)
            .unwrap();
    }
    let unchecked = with(&[("integrity.checksums", "false")]);
    unchecked.check(ProcessRole::Archive).unwrap();
    let faults = complaints(&unchecked, ProcessRole::Node);
    assert!(
        faults[0].contains("integrity.checksums=`false`"),
        "{faults:?}"
    );
}

/// The archive's channels must use the member's own address from `cluster.members`. With the
/// `localhost` default, other members would send to themselves.
#[test]
fn the_archive_channels_of_a_member_use_its_address_from_the_member_list() {
    let mut settings = NodeSettings::default();
    let members = "0,a:1,a:2,a:3,a:0,a:5|1,b:1,b:2,b:3,b:0,[::2]:5";
    settings.cluster.set("members", members).unwrap();
    settings.check(ProcessRole::Node).unwrap();
    let of = |settings: &NodeSettings| {
        [
            settings.archive.server.control_channel.clone(),
            settings.archive.server.replication_channel.clone(),
            settings.cluster.context.replication_channel.clone(),
        ]
    };
    let at = |endpoint: &str| format!("aeron:udp?endpoint={endpoint}");
    let first = settings.filled();
    assert_eq!(of(&first), [at("a:5"), at("a:0"), at("a:0")]);
    first.check(ProcessRole::Archive).unwrap();
    settings.cluster.set("member_id", "1").unwrap();
    let own = at("c:7");
    settings.archive.set("replication_channel", &own).unwrap();
    assert_eq!(of(&settings.filled()), [at("[::2]:5"), own, at("[::2]:0")]);
}

#[test]
fn contradictions_are_named_by_where_their_settings_came_from() {
    let fresh = FreshDir::on_disk("node-contradictions");
    let file = fresh.join("node.toml");
    let text = "[archive]\ncatalog_file_sync_level = 0\nlocal_control_channel = \"aeron:udp?endpoint=a:1\"\n\
                    [cluster]\nmember_id = 0\nmembers = \"0,a:1,a:2,a:3,a:0,a:5\"\n";
    fs::write(&file, text).unwrap();
    let lookup = |name: &str| {
        let is_it = name == "AERON_CLIENT_LIVENESS_TIMEOUT";
        is_it.then(|| "20s".to_owned())
    };
    let flags = [Flag::parse("cluster.member_id=9").unwrap()];
    let name = file.display().to_string();
    let settings = NodeSettings::load(&[file], lookup, &flags).unwrap();
    assert_eq!(
            complaints(&settings, ProcessRole::Node),
            [
                "AERON_CLIENT_LIVENESS_TIMEOUT: driver.publication_unblock_timeout must be longer than client_liveness_timeout: 15s is not longer than 20s".to_owned(),
                format!("{name}:2: archive.catalog_file_sync_level=0 is invalid; expected file_sync_level=1 or more"),
                format!("{name}:3: archive.local_control_channel=`aeron:udp?endpoint=a:1` is invalid; expected an IPC channel"),
                format!("--set cluster.member_id and {name}:6: cluster.member_id=`9` is invalid; expected the id of one of members: 0"),
            ]
        );
}

#[test]
fn every_fault_is_named_by_the_spelling_the_user_used() {
    let fresh = FreshDir::on_disk("node-faults");
    let file = fresh.join("bad.toml");
    fs::write(&file, "[driver]\nmtu_length = 1000\n[drivr]\n").unwrap();
    let absent = fresh.join("absent.toml");
    let lookup = |name: &str| (name == "AERON_THREADING_MODE").then(|| "ONE".to_owned());
    let flags = ["driver.mtu_lenght=1", "proces.io=auto", "process.io=fast"]
        .map(|text| Flag::parse(text).unwrap());
    let error = NodeSettings::load(&[file.clone(), absent], lookup, &flags).unwrap_err();
    assert!(error.is_config_error());
    let text = error.to_string();
    let lines: Vec<_> = text.lines().collect();
    let file = file.display();
    assert_eq!(
        lines[0],
        format!(
            "{file}:2: driver.mtu_length: `1000` is invalid; expected a multiple of 32 from 64 to 65504"
        )
    );
    assert_eq!(
        lines[1],
        format!("{file}:3: drivr: there is no such key; did you mean `driver`?")
    );
    assert!(
        lines[2].contains("absent.toml: can't be read: No such file"),
        "{text}"
    );
    assert_eq!(
        lines[3],
        "AERON_THREADING_MODE: `ONE` is invalid; expected DEDICATED, SHARED_NETWORK, SHARED, ONE_CORE or AUTO"
    );
    assert_eq!(
        lines[4],
        "--set driver.mtu_lenght: there is no such key; did you mean `mtu_length`?"
    );
    assert_eq!(
        lines[5],
        "--set proces.io: there is no such key; did you mean `process`?"
    );
    assert_eq!(
        lines[6],
        "--set process.io: `fast` is invalid; expected auto, io_uring or plain"
    );
    assert!(
        Flag::parse("mtu_length")
            .unwrap_err()
            .to_string()
            .contains("section.key=value")
    );
}

#[test]
fn every_setting_can_be_set_from_code() {
    let mut settings = NodeSettings::default();
    for (section, rows) in sections::section_rows() {
        for row in rows {
            settings
                .set(&format!("{section}.{}", row.key), row.default)
                .unwrap();
            assert!(settings.origins.has(section, row.key), "{}", row.key);
        }
    }
}

#[test]
fn writing_the_drivers_defaults_changes_nothing_that_a_node_chooses() {
    let chosen = |settings: &NodeSettings| {
        let mut driver = crate::node::checks::mtu::driver_settings(settings);
        crate::node::low_latency::widen(&mut driver, settings);
        driver
    };
    let mut settings = NodeSettings::default();
    settings.set("tuning.low_latency", "true").unwrap();
    settings.set("encryption.mode", "require").unwrap();
    let unset = chosen(&settings);
    assert_ne!(unset, DriverSettings::default());
    for row in DriverSettings::rows() {
        let name = format!("driver.{}", row.key);
        settings.set(&name, row.default).unwrap();
        assert_eq!(chosen(&settings), unset, "{name}");
    }
}

#[test]
fn a_bad_name_or_value_from_code_is_refused_and_changes_nothing() {
    let mut settings = NodeSettings::default();
    for (name, value, expected) in [
        (
            "tuning.prefault",
            "soon",
            "tuning.prefault: `soon` is invalid; expected true or false",
        ),
        ("tuning.prefalt", "true", "prefault"),
        ("prefault", "true", "prefault"),
    ] {
        let refusal = settings.set(name, value).unwrap_err().to_string();
        assert!(refusal.contains(expected), "{refusal}");
    }
    assert_eq!(settings, NodeSettings::default());
}

#[test]
fn typed_setters_have_the_effect_of_the_settings_that_they_name() {
    let encryption =
        taranis_transport::driver::encryption::EncryptionSettings::new("a.key", "trusted");
    let typed = NodeSettings::default()
        .with_encryption(encryption)
        .with_roster()
        .with_admin_users("admins");
    let mut named = NodeSettings::default();
    for (name, value) in [
        ("encryption.mode", "require"),
        ("encryption.key", "a.key"),
        ("encryption.trusted", "trusted"),
        ("membership.mode", "roster"),
        ("admin.users", "admins"),
    ] {
        named.set(name, value).unwrap();
    }
    assert_eq!(typed, named);
}
