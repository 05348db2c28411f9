//! Tests that kill a node when the last term buffer of its log is almost full (09 §13.7, §19.4 R).
//! Client messages are bids to the example auction service.

use taranis_runtime::clock::Now;

use crate::{
    bid::Bid,
    bidder::{ClientDriver, connect, context},
    harness::Nodes,
};

const TERM_LENGTH: i64 = 64 << 10;
/// The space left in the term buffer. The first event of a leadership term needs 96 bytes and does
/// not fit.
const LEFT: i64 = 64;
/// The length of the headers that precede a bid in the log.
const HEADERS: i64 = 64;
/// The maximum length of a frame.
const BID_MAX: i64 = 1_408;

/// Bids until the log ends at `end`, and kills the node before the client can close its session,
/// which would append another event.
fn kill_at(nodes: &mut Nodes, end: i64) {
    let driver = ClientDriver::start("node-full-term");
    let context = context(&nodes.ingress_endpoints);
    let mut cluster = connect(driver.client(), context);
    let session = cluster.session().unwrap();
    let mut length = BID_MAX / 2;
    for id in 1.. {
        let bid = Bid {
            id,
            customer_id: 1,
            price: id,
        };
        let bytes = bid.encode(usize::try_from(length - HEADERS).unwrap());
        nodes.until("a bid is taken", || {
            session.poll(Now::read(), |_| {}).unwrap();
            session.offer(&bytes, Now::read()).ok()
        });
        let left = end - nodes.await_bids(id)[0].position;
        if left == 0 {
            return nodes.kill(0);
        }
        length = if left > BID_MAX { BID_MAX / 2 } else { left };
    }
}

/// The new leadership term's event does not fit into the term buffer, so it is written after
/// padding, while its term base position is before the padding. The next start must still find the
/// event.
#[test]
fn a_term_whose_first_event_follows_padding_is_found_after_a_restart() {
    let short = [("cluster", "log_channel = \"aeron:udp?term-length=64k\"")];
    let mut nodes = Nodes::start("node-full-term", 1, &short);
    nodes.await_first_leader();
    kill_at(&mut nodes, TERM_LENGTH - LEFT);
    for _ in 0..2 {
        nodes.kill(0);
        nodes.start_node(0);
        nodes.await_first_leader();
        nodes.until("the term's first event is in the log", || {
            let committed = nodes.counter(0, taranis_transport::counters::type_id::COMMIT_POSITION);
            committed.filter(|position| *position > TERM_LENGTH)
        });
    } // `terminate` fails if the node has already stopped with an error.
    nodes.terminate(0);
}
