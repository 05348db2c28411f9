//! Tests of a cluster with a roster and a backup, whose client had a window and sent packed requests.
//!
//! The members ran [`echoing`]. They applied 50 requests before a snapshot and 50 after it, and the client has
//! received no response.

use super::*;
use taranis_cluster::node::simulated::internals::sections;
use taranis_cluster::{
    consensus::codecs::callers::{Bind, CallerId},
    module::membership::settings::Mode,
};

const REQUESTS: i64 = 100;
const SUFFIX: &[u8] = b" is kept";

fn echoing(counting: Counting) -> Service {
    handling(counting, |counting, cluster, session, _, request| {
        counting.count.add(1);
        Ok(session
            .unwrap()
            .send(cluster, &[request, SUFFIX].concat())?)
    })
}

/// Starts the members, and returns the client's id.
fn start() -> (Stage, CallerId) {
    let mut stage = Stage::with_service(echoing);
    stage.set = |settings| sections(settings).membership.mode = Mode::Roster;
    let unpacked = load(&mut stage, "outcomes");
    stage.start_all();
    assert_eq!(stage.count(), REQUESTS);
    let id = fs::read_to_string(unpacked.join("caller-id")).unwrap();
    (stage, id.parse().unwrap())
}

/// A new process asks for no earlier outcomes. The wire changes its request to that of the process which has sent the
/// requests, and has outlived the upgrade.
#[test]
fn a_resumed_client_gets_the_outcomes_from_the_snapshot_and_from_the_log() {
    let (mut stage, id) = start();
    let (numbers, repeated) = channel();
    stage.set_wire(move |datagram| {
        let message = datagram.bytes.get_mut(32..).unwrap_or_default();
        if datagram.to.ip() == IpAddr::from(ip(CLIENT)) {
            for response in message.windows(16).filter(|it| it.ends_with(SUFFIX)) {
                let number = i64::from_le_bytes(*response.first_chunk().unwrap());
                numbers.send(number).unwrap();
            }
        } else if let Ok(bind) = Bind::decode(message) {
            Bind { wanted: 1, ..bind }.encode(message).unwrap();
        }
        Fate::Pass
    });
    let (context, committed) = (stage.context(), Shared::default());
    let mut client = ClusterClient::new(context.clone()).unwrap().resume(id, 128);
    let count = committed.clone();
    stage.start_script(context, "gateway", move |link, cycle| {
        cycle.wake.at(cycle.now.mono_ns + MS as i64);
        client.poll(&link.aeron, cycle.now, |_| {}).unwrap();
        count.set(client.committed().map_or(0, u64::cast_signed));
        0
    });
    let mut heard = BTreeSet::new();
    stage.until("all outcomes are repeated", |_| {
        heard.extend(repeated.try_iter());
        committed.get() == REQUESTS && heard.iter().copied().eq(1..=REQUESTS)
    });
}

#[test]
fn a_backup_finds_the_members_that_it_has_stored() {
    let (mut stage, _) = start();
    let (leader, unused) = (stage.settle(), "10.0.0.7:20220");
    let mut settings = stage.settings(BACKUP);
    sections(&mut settings).membership.mode = Mode::Static;
    settings.backup.consensus_endpoints = unused.to_owned();
    settings.backup.endpoint = format!("{}:0", address(BACKUP));
    settings.fill_for_backup();
    stage.start_unobserved(BACKUP, &settings, |it| add_backup(it, &settings));
    let end = stage.committed(leader);
    stage.until("the backup has all", |it| it.backed_up() >= Some(end));
}
