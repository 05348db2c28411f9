use std::collections::BTreeMap;

use clap::Parser;
use taranis_runtime::testing::FreshDir;
use taranis_transport::driver::encryption::PrivateKey;

use super::*;
use crate::{
    admin::local::MemberChanges,
    cli::commands::{init_config::InitConfig, keys as key_commands, member_files::parse_member},
};

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    init: InitConfig,
}

fn generate(flags: &str) -> (FreshDir, Deployment) {
    let dir = FreshDir::on_disk("deployment");
    let line = format!(
        "init-config --hosts a,b,c {flags} --into {}",
        dir.path().display()
    );
    Command::parse_from(line.split_whitespace())
        .init
        .run()
        .unwrap();
    let deployment = Deployment::open(dir.path()).unwrap();
    (dir, deployment)
}

/// Returns the text of each file, by its path below the root.
fn texts(deployment: &Deployment) -> BTreeMap<String, String> {
    let files = deployment
        .directories()
        .unwrap()
        .into_iter()
        .flat_map(|it| entries(&it).unwrap());
    let text = |path: PathBuf| {
        let name = path
            .strip_prefix(deployment.root())
            .unwrap()
            .display()
            .to_string();
        (name, read_text(&path).unwrap())
    };
    files.map(text).collect()
}

/// Returns the paths of the files that `change` writes.
fn changed_by<T>(deployment: &Deployment, change: impl FnOnce() -> Result<T, NodeError>) -> String {
    let before = texts(deployment);
    change().unwrap();
    let mut after = texts(deployment);
    after.retain(|name, text| before.get(name) != Some(text));
    Vec::from_iter(after.into_keys()).join(" ")
}

fn revoked(deployment: &Deployment, which: Revocation<'_>) -> String {
    let keys = deployment.revoke(which).unwrap();
    Vec::from_iter(keys.iter().map(|it| it.name())).join(" ")
}

#[test]
fn a_new_or_replaced_key_changes_only_its_own_directory_and_the_authority() {
    let (dir, it) = generate("--production");
    let added = changed_by(&it, || it.add("desk", None, None));
    assert_eq!(
        added,
        "admin/authority.key desk/client.key desk/run desk/trusted"
    );
    let added = changed_by(&it, || it.add("far", None, Some(&dir.join("backup"))));
    assert_eq!(
        added,
        "admin/authority.key far/backup.key far/backup.toml far/trusted"
    );
    let key = key_commands::read_with(&dir.join("far/backup.key"), PrivateKey::parse).unwrap();
    assert_eq!((key.named().name(), &*key.groups()), ("far", "members"));
    let rotated = changed_by(&it, || it.rotate(&["node-1".to_owned()]));
    assert_eq!(rotated, "admin/authority.key node-1/node-1.key");
    let holders = texts(&it)
        .into_iter()
        .filter(|(_, text)| text.contains("authority-key"));
    assert_eq!(
        Vec::from_iter(holders.map(|it| it.0)),
        ["admin/authority.key"]
    );
}

#[test]
fn a_rotation_ends_with_the_revocation_of_every_former_key_and_of_no_present_one() {
    for (flags, names) in [
        ("--production", "node-0 node-1 node-2 backup client admin"),
        ("", "node-0 node-1 node-2 client"),
    ] {
        let (dir, it) = generate(flags);
        assert_eq!(revoked(&it, Revocation::Replaced), "");
        it.rotate(&[]).unwrap();
        // An interrupted rotation leaves a key that no file has.
        it.issue("node-0", "members").unwrap();
        assert_eq!(
            revoked(&it, Revocation::Replaced),
            format!("{names} node-0")
        );
        assert_eq!(revoked(&it, Revocation::Replaced), "");
        let trusted = it.files(TRUSTED).unwrap();
        assert!(
            trusted
                .iter()
                .all(|path| read_text(path).unwrap() == read_text(&trusted[0]).unwrap())
        );
        assert_eq!(
            revoked(&it, Revocation::Named(&["client".to_owned()])),
            "client"
        );
        assert_eq!(
            it.rotate(&[]).unwrap().len(),
            names.split(' ').count() - 1,
            "{dir:?}"
        );
    }
}

#[test]
fn a_revocation_reaches_a_trust_file_however_it_was_saved() {
    let saved: [fn(&str, &str) -> String; 4] = [
        |authority, _| authority.replace(' ', "\t"),
        |authority, _| authority.replace('=', ""),
        |authority, client| format!("{client}\r{}", authority.replace('\n', "\r")),
        |authority, client| format!("{client}\n{}", authority.replace("@authority", "")),
    ];
    for (number, saved) in saved.into_iter().enumerate() {
        let (dir, it) = generate("--production");
        let key = key_commands::read_with(&dir.join("client/client.key"), PrivateKey::parse);
        let (key, path) = (key.unwrap(), dir.join("node-1/trusted"));
        fs::write(&path, saved(&read_text(&path).unwrap(), &key.trust_line())).unwrap();
        revoked(&it, Revocation::Named(&["client".to_owned()]));
        let trust = key_commands::read_trust(&path).unwrap();
        assert_eq!(trust.missing_revocation(&key.named()), None, "{number}");
        assert_eq!(trust.listed().len(), 1, "{number}");
    }
}

/// A running driver would refuse the result, and keep its former contents with the key.
#[test]
fn a_revocation_that_would_leave_a_file_without_any_key_is_refused() {
    for listed_as in ["client", "desk"] {
        let (dir, it) = generate("--production");
        let key =
            key_commands::read_with(&dir.join("client/client.key"), PrivateKey::parse).unwrap();
        let line = key.trust_line().replacen("client", listed_as, 1);
        let path = dir.join("node-1/trusted");
        fs::write(&path, &line).unwrap();
        let names = ["client".to_owned()];
        let error = it
            .revoke(Revocation::Named(&names))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("node-1/trusted") && error.contains("keys adopt"),
            "{error}"
        );
        assert_eq!(read_text(&path).unwrap(), line);
        it.adopt(false).unwrap();
        assert_eq!(revoked(&it, Revocation::Named(&names)), "client");
    }
}

#[test]
fn an_authority_in_a_comment_is_named_again() {
    let (dir, it) = generate("--production");
    let (path, other) = (dir.join("client/trusted"), it.issue("ann", "").unwrap());
    let text = read_text(&path)
        .unwrap()
        .replace("@authority", "# @authority");
    fs::write(&path, text + &other.trust_line()).unwrap();
    assert_eq!(changed_by(&it, || it.adopt(false)), "client/trusted");
}

#[test]
fn mistakes_are_refused_and_change_nothing() {
    let (dir, it) = generate("--production");
    let before = texts(&it);
    let revoke = |name: &str| it.revoke(Revocation::Named(&[name.to_owned()])).map(drop);
    let add = |name, like: &str| it.add(name, None, Some(&dir.join(like))).map(drop);
    for (result, expected) in [
        (revoke("node-1"), "the cluster needs `node-1`"),
        (revoke("admin"), "the cluster needs `admin`"),
        (
            revoke("clint"),
            "expected one of admin, authority, backup, client, node-0",
        ),
        (
            it.rotate(&["1".to_owned()]).map(drop),
            "no key has the name \"1\"",
        ),
        (add("client", "client"), "a key has this name"),
        (
            it.sign(key_commands::generate("client", "").unwrap())
                .map(drop),
            "a key has this name",
        ),
        (add("members", "client"), "both a driver and a group"),
        (add("../x", "client"), "is invalid"),
        (add("x", "node-0"), "a client or a backup"),
        (add("x", "admin"), "a client or a backup"),
        (add("x", "missing"), "a client or a backup"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(texts(&it), before);
}

#[test]
fn listed_keys_are_adopted_once_and_lose_their_lines_when_they_are_revoked() {
    let dir = FreshDir::on_disk("deployment-listed");
    let key = key_commands::generate("ann", "members").unwrap();
    crate::cli::commands::member_files::write_all(&[key_commands::file_of(&key)], dir.path())
        .unwrap();
    fs::write(dir.join(TRUSTED), key.trust_line()).unwrap();
    let it = Deployment::open(dir.path()).unwrap();
    assert!(
        it.rotate(&[])
            .unwrap_err()
            .to_string()
            .contains("keys adopt")
    );
    assert_eq!(changed_by(&it, || it.adopt(false)), "authority.key trusted");
    assert_eq!(changed_by(&it, || it.adopt(false)), "");
    let listed = || {
        key_commands::read_trust(&dir.join(TRUSTED))
            .unwrap()
            .listed()
    };
    it.rotate(&[]).unwrap();
    assert!(listed().contains(&key.named()));
    assert_eq!(revoked(&it, Revocation::Replaced), "ann");
    assert_eq!(
        texts(&it)[TRUSTED]
            .lines()
            .filter(|it| !it.starts_with('@'))
            .count(),
        0
    );
}

#[test]
fn a_stolen_or_lost_authority_is_revoked_once_no_key_needs_it() {
    for is_lost in [false, true] {
        let (_dir, it) = generate("");
        if is_lost {
            fs::remove_file(it.authority_path()).unwrap();
        }
        assert!(it.adopt(!is_lost).unwrap());
        it.rotate(&["client".to_owned()]).unwrap();
        assert_eq!(revoked(&it, Revocation::Replaced), "client");
        it.rotate(&[]).unwrap();
        assert_eq!(
            revoked(&it, Revocation::Replaced),
            "authority node-0 node-1 node-2 client"
        );
    }
}

#[test]
fn a_change_of_voters_reaches_every_script_and_all_settings() {
    let (_dir, it) = generate("--production --insecure");
    assert_eq!(changed_by(&it, || it.update(&MemberChanges::new())), "");
    let [added, moved] = ["3,d", "2,e:7000"].map(|it| parse_member(it).unwrap());
    let change = MemberChanges::new()
        .add_voter(added)
        .remove(1)
        .move_to(moved);
    assert_eq!(
        changed_by(&it, || it.update(&change)),
        "admin/run backup/backup.toml client/run node-0/node.toml node-2/node.toml"
    );
    assert_eq!(changed_by(&it, || it.update(&change)), "");
    let texts = texts(&it);
    assert!(texts["client/run"].contains("='0=a:9002,2=e:7000,3=d:9002'\n"));
    assert!(texts["backup/backup.toml"].contains("= \"a:9003,e:7001,d:9003\"\n"));
    let entries = "\"\"\"\\\n    0,a:9002,a:9003,a:9004,a:0,a:9005|\\\n    2,e:7000,";
    assert!(texts["node-2/node.toml"].contains(entries));
    assert_eq!(it.voter_ids().unwrap(), [0, 2, 3]);
}
