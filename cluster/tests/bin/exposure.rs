//! Tests of what a node and a client expose to the network if nobody has chosen a mode of encryption. They
//! run on a machine of their own.

use crate::machines::Shown;

/// Gives the machine network addresses, a key and a user, and defines the scripts' commands.
const SET_UP: &str = r#"
ip address add 192.0.2.1/32 dev lo; ip address add 2001:db8::1/128 dev lo nodad
echo 192.0.2.1 outer >> /etc/hosts
taranis keys new --out key --name it --groups members > trusted
keys='--set encryption.key=key --set encryption.trusted=trusted'
echo 'ann:$2y$04$aIEZqjCT4k.SKjGG5o4EIepZ/3XZPdkygEcbsFsoXxIfRzPig0GYG' > users
at() { echo "0,$1:9002,$1:9003,$1:9004,$1:0,$1:9005"; }
settings "$(at 192.0.2.1)" > network.toml; settings "$(at 127.0.0.1)" > local.toml
ends() { name=$1; shift; show "$name" timeout 20 taranis "$@"; }
start() {
    rm -rf archive cluster member-*.identity; taranis node "$@" > log 2>&1 & node=$!
    await sh -c "taranis health --expect member || ! kill -0 $node"
}
stop() { kill $node; wait $node; }
serves() { name=$1; shift; start "$@"; show "$name" stop; }
"#;
const REMEDIES: [&str; 3] = [
    "encryption.key",
    "encryption.mode = \"off\"",
    "TARANIS_ENCRYPTION=off",
];

fn run(script: &str) -> Option<Shown> {
    Shown::by(&format!("{SET_UP}{script}"))
}

#[test]
fn a_component_that_would_listen_beyond_loopback_is_refused_everywhere() {
    let script = r#"
        cp network.toml node-0/node.toml
        printf 'backup.consensus_endpoints = "192.0.2.1:9003"\nbackup.endpoint = "0.0.0.0:0"' > backup/backup.toml
        echo 'archive.control_channel = "aeron:udp?endpoint=192.0.2.1:8010"' > lone.toml
        ends node node --config node-0
        ends backup backup --config backup
        ends archive archive --config lone.toml
        for it in node-0 backup lone.toml; do show "doctor $it" taranis doctor --config $it; done
        for it in node-0 backup; do show "install $it" taranis cluster install --no-start $it; done
        with() { ends "$1" node --config local.toml --set "$2"; }
        with name "cluster.members=$(at outer)"
        with ipv6 "cluster.members=$(at '[2001:db8::1]')"
        with responses "cluster.members=$(at 127.0.0.1),192.0.2.1:9006"
        ends admin node --config local.toml --set cluster.ingress_channel=aeron:ipc \
            --set cluster.members=0,192.0.2.1:9002,localhost:0,localhost:0,localhost:0,localhost:0
        with wildcard 'cluster.ingress_channel=aeron:udp?endpoint=0.0.0.0:9002'
        with multicast 'cluster.log_channel=aeron:udp?endpoint=224.0.1.1:9004'
        with control 'cluster.egress_channel=aeron:udp?control=192.0.2.1:9007'
        with replication 'archive.replication_channel=aeron:udp?endpoint=192.0.2.1:0'
        ends resolver node --config local.toml --set driver.resolver_name=a --set driver.resolver_interface=0.0.0.0:8050
        taranis driver & await taranis health
        ends 'other driver' node --no-driver --config network.toml
        ends 'other resolver' node --no-driver --config local.toml --set "cluster.members=$(at own)""#;
    let Some(shown) = run(script) else {
        return;
    };
    let starts = "node,backup,archive,install node-0,install backup,name,ipv6,responses,admin,wildcard,\
                  multicast,control,replication,resolver,other driver,other resolver";
    for name in starts.split(',') {
        shown.assert(name, &REMEDIES);
        shown.assert(name, &["status 2"]);
    }
    for name in ["doctor node-0", "doctor backup", "doctor lone.toml"] {
        shown.assert(name, &["fail     encryption", "status 1"]);
    }
}

#[test]
fn a_member_serves_a_network_with_keys_or_with_encryption_off() {
    let script = r#"
        ask() { show "$1" taranis request --endpoints 0=192.0.2.1:9002 --timeout $2 $3 hello; }
        export TARANIS_ENCRYPTION=off
        start --config network.toml --echo; ask off 30; stop
        unset TARANIS_ENCRYPTION
        start --config network.toml --echo $keys
        ask key 30 '--key key --trusted trusted'
        AERON_DIR=/dev/shm/none ask stranger 1; stop"#;
    let Some(shown) = run(script) else {
        return;
    };
    shown.assert("off", &["hello", "status 0"]);
    shown.assert("key", &["hello", "status 0"]);
    shown.assert("stranger", &["not connected", "status 1"]);
}

#[test]
fn without_a_mode_the_driver_of_a_member_stays_on_loopback_and_a_plain_driver_does_not() {
    let script = r#"
        channel='aeron:udp?endpoint=192.0.2.1:7000'
        start --config local.toml --echo --set "cluster.members=$(at own)" --set cluster.log_control_enable=false
        show request taranis request --endpoints 0=own:9002 hello
        taranis pub 'aeron:udp?endpoint=localhost:7000' hello > /dev/null 2>&1 &
        await sh -c 'taranis stat | grep "snd-channel.*localhost:7000"'
        echo 127.0.0.2 moves >> /etc/hosts
        taranis pub 'aeron:udp?endpoint=moves:7000' --timeout 100 hello > /dev/null 2>&1 &
        await sh -c 'taranis stat | grep "snd-channel.*moves:7000"'
        sed -i 's/127.0.0.2 moves/192.0.2.1 moves/' /etc/hosts
        await sh -c 'taranis errors | grep moves || taranis stat | grep -E "[1-9][0-9]* - Resolution changes"'
        show moved taranis errors
        show sockets cat /proc/net/udp
        ends subscription sub "$channel"
        ends publication pub "$channel" hello
        stop
        taranis driver & await taranis health
        taranis sub "$channel" > /dev/null &
        ends plain pub "$channel" hello"#;
    let Some(shown) = run(script) else {
        return;
    };
    shown.assert("request", &["hello", "status 0"]);
    let rows = shown.of("sockets").lines();
    let bound = rows.filter_map(|it| it.split_whitespace().nth(1)?.split_once(':'));
    let hosts: Vec<_> = bound.map(|(host, _)| host).collect();
    // The kernel prints the bytes of an address in reverse.
    let is_loopback = |host: &&str| host.ends_with("7F");
    assert!(
        hosts.len() > 3 && hosts.iter().all(is_loopback),
        "{hosts:?}"
    );
    shown.assert("moved", &REMEDIES);
    shown.assert("subscription", &REMEDIES);
    shown.assert("publication", &REMEDIES);
    shown.assert("plain", &["status 0"]);
}

#[test]
fn users_for_the_cluster_but_not_for_an_unencrypted_archive_are_refused() {
    let script = r#"
        echo 'cluster.users = "/dev/shm/users"' | tee -a local.toml >> network.toml
        cp local.toml node-0/node.toml
        ends local node --config local.toml
        ends off node --config network.toml --set encryption.mode=off
        ends prefer node --config network.toml $keys --set encryption.mode=prefer
        ends channel node --config network.toml $keys --set 'archive.control_channel=aeron:udp?endpoint=192.0.2.1:9005|ats=false'
        ends archive archive --config local.toml --set 'archive.control_channel=aeron:udp?endpoint=localhost:9005'
        ends backup backup --set backup.consensus_endpoints=localhost:9003 --set backup.credentials=ann:secret \
            --set 'archive.control_channel=aeron:udp?endpoint=localhost:9005'
        show install taranis cluster install --no-start node-0
        show doctor taranis doctor --config node-0
        serves keys --config network.toml $keys
        serves users --config local.toml --set archive.users=users --set archive.credentials=ann:secret
        serves ipc --config local.toml --set archive.control_channel_enabled=false"#;
    let Some(shown) = run(script) else {
        return;
    };
    for name in "local,off,prefer,channel,archive,backup,install".split(',') {
        shown.assert(name, &["archive.users is not set", "status 2"]);
    }
    shown.assert("doctor", &["fail     archive-users", "status 1"]);
    for name in ["keys", "users", "ipc"] {
        shown.assert(name, &["status 0"]);
    }
}

/// A subscriber without a key has the members' address.
#[test]
fn a_password_leaves_the_loopback_interface_unencrypted_only_if_encryption_is_off() {
    let script = r#"
        channel='aeron:udp?endpoint=192.0.2.1:9002'
        taranis driver --dir other & await taranis health --dir other
        for stream in 101 108; do
            taranis sub --dir other "$channel" --stream $stream >> received &
            taranis pub "$channel" --stream $stream hello
        done
        export TARANIS_CLUSTER_CREDENTIALS=ann:secret TARANIS_ADMIN_CREDENTIALS=ann:secret
        at='--endpoints 0=192.0.2.1:9002'
        ends request request $at hello
        ends once request --exactly-once $at hello
        ends consume consume $at
        ends name request --endpoints 0=outer:9002 hello
        ends status cluster status $at
        ends 'on a driver' request --dir other $at hello
        backup="backup --set archive.dir=archive --set cluster.dir=cluster --set backup.consensus_endpoints=192.0.2.1:9002 --set backup.endpoint=192.0.2.1:0"
        taranis $backup --dir prefers $keys --set encryption.mode=prefer --set backup.credentials=ann:secret &
        await sh -c 'taranis stat --dir prefers | grep "snd-channel.*192.0.2.1:9002"'
        ends prefer request --dir prefers $at --timeout 3 hello
        show kept cat -v received
        taranis driver --dir off --set encryption.mode=off & await taranis health --dir off
        TARANIS_CLUSTER_CREDENTIALS=bob:driver taranis request --dir off $at hello &
        TARANIS_CLUSTER_CREDENTIALS=bob:variable TARANIS_ENCRYPTION=off taranis request --dir other $at hello &
        TARANIS_CLUSTER_CREDENTIALS=bob:channel AERON_CLUSTER_INGRESS_CHANNEL='aeron:udp?ats=false' taranis request $at hello &
        for it in driver variable channel; do await grep -aq bob:$it received; done"#;
    let Some(shown) = run(script) else {
        return;
    };
    for name in "request,once,consume,name,status,on a driver".split(',') {
        shown.assert(name, &REMEDIES);
    }
    shown.assert("prefer", &["not connected"]);
    shown.assert("kept", &["hello"]);
    assert!(!shown.of("kept").contains("secret"));
}

#[test]
fn a_client_uses_no_driver_that_another_user_runs_in_its_default_directory() {
    let script = r#"
        taranis driver & await taranis health
        chown -R 54321:54321 aeron-root
        ends stat stat
        taranis sub 'aeron:udp?endpoint=localhost:7000' --dir aeron-root > /dev/null &
        ends request request --timeout 1 hello
        show streams taranis stat --dir aeron-root"#;
    let Some(shown) = run(script) else {
        return;
    };
    shown.assert("stat", &["belongs to the user taranis", "status 1"]);
    shown.assert("request", &["A private driver is used instead"]);
    shown.assert("streams", &["localhost:7000"]);
    assert!(!shown.of("streams").contains("localhost:9002"));
}

#[test]
fn a_client_sends_nothing_to_another_client_that_has_the_members_address() {
    let script = r#"
        for it in ann eve; do taranis keys new --out $it --name $it --groups clients >> trusted; done
        export TARANIS_ENCRYPTION_TRUSTED=trusted TARANIS_CLUSTER_CREDENTIALS=ann:secret
        channel='aeron:udp?endpoint=192.0.2.1:9002'
        TARANIS_ENCRYPTION_KEY=eve taranis driver --dir other & await taranis health --dir other
        taranis sub --dir other "$channel" --stream 101 > received &
        export TARANIS_ENCRYPTION_KEY=ann
        taranis driver & await taranis health
        taranis pub "$channel" --stream 101 hello
        taranis request --endpoints 0=192.0.2.1:9002 order &
        await sh -c 'taranis errors | grep peers=members || grep -a secret received'
        show kept cat -v received"#;
    let Some(shown) = run(script) else {
        return;
    };
    shown.assert("kept", &["hello"]);
    assert!(!shown.of("kept").contains("secret"));
}
