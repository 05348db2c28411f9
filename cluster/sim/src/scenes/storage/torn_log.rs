//! Tests in which a power cut tears a message in a log that has no checksums and is not synced. The
//! member must copy that message again before its service reads it (09 §19.4 D 5).

use super::{fixtures::actors::FILL, *};
use taranis_cluster::node::simulated::internals::sections;

const MESSAGES: i64 = 5;
const SECTOR: usize = 512;

/// Panics when it is given a message that the client did not send.
pub(super) fn checking(counting: Counting) -> Service {
    handling(counting, |inner, cluster, session, time, message| {
        assert!(message == [FILL; LENGTH], "a service got a torn message");
        inner.on_session_message(cluster, session, time, message)
    })
}

/// The `logPosition` of a datagram that begins with a CanvassPosition (template 50). The message
/// header follows the 32 bytes of the frame header, and the position is the second field.
fn canvassed_position(datagram: &[u8]) -> Option<i64> {
    let position = i64::from_le_bytes(datagram.get(48..56)?.try_into().ok()?);
    (datagram[34..36] == 50_u16.to_le_bytes()).then_some(position)
}

/// Starts a member, and returns where its log ends according to its first canvass.
fn start_and_read_log_end(stage: &mut Stage, member: usize) -> i64 {
    let (address, end) = (address(member), Shared::default());
    let seen = end.clone();
    seen.set(-1);
    stage.set_wire(move |datagram| {
        let is_consensus = datagram.from.ip() == address && datagram.to.port() == CONSENSUS_PORT;
        if is_consensus && seen.get() < 0 {
            seen.set(canvassed_position(datagram.bytes).unwrap_or(-1));
        }
        Fate::Pass
    });
    stage.start(member);
    stage.until("the member canvasses", |_| end.get() >= 0);
    end.get()
}

/// Cuts the power of the member whose index is `after_leader` places after the leader's. Its disk
/// keeps everything except one sector inside a message.
fn tear_and_restart(after_leader: usize) {
    let mut stage = Stage::with_settings(|it| {
        unsynced(it);
        bare_frames(it);
        sections(it).integrity.checksums = false;
    });
    stage.service = checking;
    stage.write_through(0..=BACKUP);
    let member = (stage.start_all() + after_leader) % 3;
    stage.start_streamer().add(MESSAGES);
    stage.until("all is applied", |stage| stage.count() == MESSAGES);
    stage.settle();
    let end = stage.committed(member);

    let name = format!("{}-0.rec", stage.entries(member)[0].recording_id);
    let segment = data("archive").join(name);
    let mut bytes = stage.read_file(member, &segment).unwrap();
    stage.cut_power(member);
    // No frame header is in this sector, so the frames around it still parse.
    let mut sectors = bytes.chunks(SECTOR);
    let start = sectors.position(|it| it == [FILL; SECTOR]).unwrap() * SECTOR;
    let torn = start..start + SECTOR;
    bytes[torn.clone()].fill(0);
    stage.write_file(member, &segment, &bytes);

    stage.await_leader();
    let recovered = start_and_read_log_end(&mut stage, member);
    assert_eq!(recovered, end, "the torn message must survive recovery");
    stage.settle();
    assert_eq!(stage.count(), MESSAGES);
    let healed = stage.read_file(member, &segment).unwrap();
    assert!(healed[torn] == [FILL; SECTOR], "the log is still damaged");
}

#[test]
fn a_follower_that_lost_its_power_copies_a_torn_message_again() {
    tear_and_restart(1);
}

#[test]
fn a_leader_that_lost_its_power_copies_a_torn_message_again() {
    tear_and_restart(0);
}
