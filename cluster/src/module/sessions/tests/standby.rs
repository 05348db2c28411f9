//! Tests of the requests that standby nodes send to a member (08 §7.4; 09 §6.6, §17.5).

use taranis_transport::security::{AccessControl, AuthorisationService};

use super::{
    admission::TestAuthenticator,
    world::{IPC, SECOND, World},
};
use crate::{
    consensus::codecs::backup::{HeartbeatRequest, StandbySnapshot, StandbySnapshotEntry},
    module::sessions::{NodeRequest, backups::NodeRequests},
};

const PART: StandbySnapshotEntry<'static> = StandbySnapshotEntry {
    recording_id: 4,
    leadership_term_id: 5,
    term_base_log_position: 64,
    log_position: 960,
    timestamp: 1,
    service_id: -1,
    archive_endpoint: "standby:8010",
};

fn taken(parts: &[StandbySnapshotEntry<'_>], encoded_credentials: &[u8]) -> NodeRequest {
    NodeRequest::from(StandbySnapshot {
        correlation_id: 1,
        version: 3 << 8,
        response_stream_id: 102,
        snapshots: parts.into(),
        response_channel: IPC,
        encoded_credentials,
    })
}

fn ask(world: &mut World, question: NodeRequest) {
    world.sessions.on_node_request(question, world.time);
    world.until("it is served", |world| {
        (world
            .sessions
            .answer_backups(world.time, |_, _, _| Vec::new())
            == 1)
            .then_some(())
    });
}

fn is_refused(world: &mut World, question: NodeRequest, why: &str) {
    ask(world, question);
    let heard = world.until("it is told", |world| world.heard().pop());
    assert!(heard.contains(why), "{heard}");
    assert_eq!(
        world.sessions.nodes.next_standby_snapshot(i64::MAX, 0, 0),
        None
    );
}

#[test]
fn a_standby_snapshot_is_recorded_once_its_position_has_been_committed_for_the_delay() {
    let mut world = World::leader("standby-noted");
    is_refused(
        &mut world,
        taken(&[PART], b""),
        "Not configured to accept StandbySnapshot",
    );
    world.sessions.nodes = NodeRequests::new(true);
    ask(&mut world, taken(&[PART], b""));
    let noted = [(928, 0), (960, 5), (960, 6), (960, 7), (960, 9)].map(|(committed, seconds)| {
        let nodes = &mut world.sessions.nodes;
        let next = nodes.next_standby_snapshot(committed, seconds * SECOND, 2 * SECOND);
        next.is_some()
    });
    assert_eq!(noted, [false, false, false, true, false]);
}

#[test]
fn an_invalid_standby_snapshot_is_refused() {
    let mut world = World::leader("standby-bad");
    world.sessions.nodes = NodeRequests::new(true);
    for (parts, why) in [
        (&[][..], "of 0 parts"),
        (&[PART; 12], "of 12 parts"),
        (
            &[StandbySnapshotEntry {
                log_position: -1,
                ..PART
            }],
            "logPosition=-1",
        ),
        (
            &[StandbySnapshotEntry {
                archive_endpoint: "a b:1",
                ..PART
            }],
            "expected host:port",
        ),
    ] {
        is_refused(&mut world, taken(parts, b""), why);
    }
}

struct OnlyBackups;

impl AuthorisationService for OnlyBackups {
    fn is_authorised(&mut self, _: i32, action_id: i32, _: Option<i32>, _: &[u8]) -> bool {
        action_id == 77
    }
}

#[test]
fn a_standby_node_has_to_be_known_and_allowed() {
    let mut world = World::leader("standby-guarded");
    world.sessions.nodes = NodeRequests::new(true);
    world.sessions.guard(AccessControl {
        authenticator: Some(Box::<TestAuthenticator>::default()),
        authorisation: Some(Box::new(OnlyBackups)),
    });
    let heartbeat = HeartbeatRequest {
        correlation_id: 2,
        response_stream_id: 102,
        response_channel: IPC,
        encoded_credentials: b"ann",
    };
    is_refused(&mut world, heartbeat.into(), "Not authorised for Heartbeat");
    is_refused(
        &mut world,
        taken(&[PART], b"ann"),
        "Not authorised for StandbySnapshot",
    );
    is_refused(
        &mut world,
        taken(&[PART], b"joe"),
        "session failed authentication",
    );
}
