//! The sources of an image, to which it sends its control frames (spec 03 §4.5, §4.12).

use std::net::SocketAddr;

use super::{endpoint::Destinations, source::Source};
use crate::{
    driver::{
        encryption::{Binding, Outlet, Peer},
        network_counters::ReceiverSystem,
    },
    frame::limits::DESTINATION_TIMEOUT_NS,
};

/// The sockets, ids and counters that an image needs to send control frames.
pub(super) struct ControlSender<'a> {
    pub(super) net: Outlet<'a>,
    pub(super) destinations: &'a Destinations,
    pub(super) receiver_id: i64,
    pub(super) group_tag: Option<i64>,
    pub(super) system: &'a ReceiverSystem,
}

/// One source of the stream, that is, a receive destination that has delivered frames or may do so.
#[derive(Debug)]
struct Connection {
    destination: i64,
    /// The address for control frames. Unless the channel specifies it, it is unknown until a frame
    /// arrives.
    control: Option<SocketAddr>,
    /// The time of the last activity, or [`NEVER`]. Adding the destination counts as activity.
    last_activity_ns: i64,
    /// The time at which the source last delivered a frame.
    frame_ns: i64,
    end: Option<i64>,
    /// The peer whose sealed frames the source delivers.
    binding: Binding,
}

const NEVER: i64 = i64::MIN;

impl Connection {
    /// Queues a frame for the source. Returns `false` if its address is unknown or the queue is
    /// full.
    fn send(&self, control_sender: &mut ControlSender<'_>, frame: &[u8]) -> bool {
        self.control.is_some_and(|control| {
            let destinations = control_sender.destinations;
            control_sender.net.send_only_to(self.binding);
            destinations.send(&mut control_sender.net, self.destination, frame, control)
        })
    }
}

/// The sources of one image.
#[derive(Debug, Default)]
pub(super) struct Connections(Vec<Connection>);

impl Connections {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a destination that has not delivered a frame yet.
    pub(super) fn add(&mut self, destination: i64, control: Option<SocketAddr>, now_ns: i64) {
        self.connection(destination, control).last_activity_ns = now_ns;
    }

    pub(super) fn remove(&mut self, destination: i64) {
        self.0
            .retain(|connection| connection.destination != destination);
    }

    pub(super) fn redirect(&mut self, destination: i64, control: SocketAddr) {
        if let Some(connection) = self.0.iter_mut().find(|one| one.destination == destination) {
            connection.control = Some(control);
        }
    }

    /// Records that a source has signalled the end of the stream. Once all have, returns the
    /// furthest of their positions.
    pub(super) fn end(&mut self, destination: i64, position: i64) -> Option<i64> {
        self.connection(destination, None).end = Some(position);
        self.0
            .iter()
            .try_fold(NEVER, |furthest, one| Some(furthest.max(one.end?)))
    }

    /// Returns the number of sources that have delivered a frame within `liveness_ns`.
    pub(super) fn active(&self, now_ns: i64, liveness_ns: i64) -> usize {
        let is_active = |one: &&Connection| now_ns < one.frame_ns.saturating_add(liveness_ns);
        self.0.iter().filter(is_active).count()
    }

    /// Sends a frame to every source, live or not, and returns the number of sends.
    pub(super) fn send_to_all(&self, control_sender: &mut ControlSender<'_>, frame: &[u8]) -> i64 {
        self.0
            .iter()
            .map(|one| i64::from(one.send(control_sender, frame)))
            .sum()
    }

    /// Sends a frame to every live source, and returns the number of sends.
    pub(super) fn answer(
        &self,
        control_sender: &mut ControlSender<'_>,
        frame: &[u8],
        now_ns: i64,
    ) -> i64 {
        let live = self.0.iter().filter(|one| {
            let is_heard = now_ns < one.last_activity_ns.saturating_add(DESTINATION_TIMEOUT_NS);
            is_heard && one.control.is_some()
        });
        let mut sent = 0;
        for connection in live {
            if connection.send(control_sender, frame) {
                sent += 1;
            } else {
                control_sender.system.short_sends.increment();
            }
        }
        sent
    }

    /// Returns whether a frame that `peer` has sealed may arrive on `destination`. The first peer
    /// on each destination is its only one.
    pub(super) fn admit(&mut self, destination: i64, peer: Peer) -> bool {
        self.connection(destination, None).binding.admit(peer)
    }

    /// Returns whether the control frames for a source's destination go to that source, or have no
    /// address yet.
    pub(super) fn answers_to(&self, source: Source) -> bool {
        let (destination, control) = (source.destination, source.control);
        let known = self.0.iter().find(|one| one.destination == destination);
        known.is_none_or(|one| one.control.is_none_or(|it| it == control))
    }

    /// Records that a frame has arrived from `source`.
    pub(super) fn record_activity(&mut self, source: Source, now_ns: i64) {
        let connection = self.connection(source.destination, Some(source.control));
        connection.last_activity_ns = now_ns;
        connection.frame_ns = now_ns;
    }

    /// Returns a destination's connection, creating it if needed. A control address that is already
    /// set is kept.
    fn connection(&mut self, destination: i64, control: Option<SocketAddr>) -> &mut Connection {
        let known = self
            .0
            .iter()
            .position(|connection| connection.destination == destination);
        let at = known.unwrap_or_else(|| {
            self.0.push(Connection {
                destination,
                control: None,
                last_activity_ns: NEVER,
                frame_ns: NEVER,
                end: None,
                binding: Binding::default(),
            });
            self.0.len() - 1
        });
        let connection = &mut self.0[at];
        connection.control = connection.control.or(control);
        connection
    }
}
