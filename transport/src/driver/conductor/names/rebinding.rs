//! Moves sockets to the addresses that their machine has now (spec 03 §8.5).
//!
//! A silent socket or a failed send starts a round. The conductor lists the interfaces, and resolves
//! this machine's names again for the sockets in doubt. It binds a new socket wherever the result
//! has changed, and the sender or the receiver puts that in the place of the old one.

use std::{collections::VecDeque, net::IpAddr};

use taranis_runtime::{
    cycle::Cycle,
    io::{BlockingOp, BlockingOps, Outcome, Ticket},
};

use super::{Peers, lookups::LookUps, own_address::OwnAddress};
use crate::{
    counters::SystemCounter,
    driver::{
        conductor::{
            commands::reply::Refusal, completions::Completions, context::Context,
            endpoints::sockets,
        },
        delegates::{ReceiveEndpointId, SendEndpointId},
    },
    frame::limits::DESTINATION_TIMEOUT_NS,
    uri::{InterfaceAddress, LocalInterface, UdpChannel, keys},
};

/// The socket of a send endpoint, or of a receive destination with this registration id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketOwner {
    Send(SendEndpointId),
    Receive(ReceiveEndpointId, i64),
}

type Move = (SocketOwner, LocalInterface);

/// The state of the rounds.
#[derive(Debug, Default)]
pub(super) struct Rebinding {
    is_round_wanted: bool,
    next_round_ns: i64,
    /// The machine's addresses in the last round.
    up: Vec<InterfaceAddress>,
    moves: VecDeque<Move>,
    /// The bind of a move, or else the listing of the interfaces.
    in_progress: Option<(Ticket, Option<Move>)>,
}

impl Peers<'_> {
    fn own(&mut self, owner: SocketOwner) -> Option<&mut OwnAddress> {
        match owner {
            SocketOwner::Send(id) => self.send.own(id),
            SocketOwner::Receive(id, destination) => self.receive.own(id, destination),
        }
    }

    fn each_own(&mut self, mut visit: impl FnMut(SocketOwner, &mut OwnAddress)) {
        self.send.each_own(&mut visit);
        self.receive.each_own(&mut visit);
    }

    /// Gives a channel the canonical form with which it was first added, so that it still finds its
    /// sockets after its interface has got another address.
    pub(crate) fn recognise(&mut self, channel: &mut UdpChannel) {
        if channel.is_multicast() || channel.uri.contains(keys::INTERFACE) {
            self.each_own(|_, own| {
                if let Some(form) = own.form_for(channel) {
                    form.clone_into(&mut channel.canonical_form);
                }
            });
        }
    }
}

impl Rebinding {
    pub(super) fn on_silence(&mut self, context: &Context, peers: &mut Peers<'_>, of: SocketOwner) {
        if let Some(own) = peers.own(of) {
            // The report is repeated in each interval while the silence lasts.
            let interval_ns = context.settings.reresolution_check_interval.0;
            let now_ns = context.now_ns();
            own.on_silence(now_ns.saturating_add(interval_ns.saturating_mul(2)));
            self.is_round_wanted |= own.is_in_doubt(now_ns);
        }
    }

    /// Asks for a round after a failed send. A multicast receiver that has lost its address still
    /// gets its stream, and only its answers fail.
    pub(super) fn on_problem(&mut self, context: &Context) {
        self.is_round_wanted |= context.settings.reresolution_check_interval.0 > 0;
    }

    /// Applies a lookup to the sockets that are bound by that name.
    pub(super) fn on_found(
        &mut self,
        peers: &mut Peers<'_>,
        host: &str,
        all: &[IpAddr],
        now_ns: i64,
    ) {
        peers.each_own(|owner, own| {
            if own.host() == Some(host) {
                let place = own.on_name(all, &self.up, now_ns);
                self.moves.extend(place.map(|it| (owner, it)));
            }
        });
    }

    pub(super) fn has_work(&self, now_ns: i64) -> bool {
        let is_due = self.is_round_wanted && now_ns >= self.next_round_ns;
        (is_due || !self.moves.is_empty()) && self.in_progress.is_none()
    }

    pub(super) fn waits_for(&self, ticket: Ticket) -> bool {
        self.in_progress.is_some_and(|it| it.0 == ticket)
    }

    /// Applies the result of the operation in progress, if it has arrived. Returns the work count.
    pub(super) fn finish(
        &mut self,
        context: &mut Context,
        peers: &mut Peers<'_>,
        look_ups: &mut LookUps,
        completions: &mut Completions,
    ) -> usize {
        let Some((ticket, step)) = self.in_progress else {
            return 0;
        };
        let Some(outcome) = completions.take(ticket) else {
            return 0;
        };
        self.in_progress = None;
        match (step, outcome) {
            (Some(step), outcome) => {
                if let Err(refusal) = replace(context, peers, step, outcome) {
                    report(context, peers, step.0, &refusal);
                }
            }
            (None, Outcome::Interfaces(up)) => {
                let now_ns = context.now_ns();
                peers.each_own(|owner, own| {
                    let place = own.on_interfaces(&up, now_ns);
                    self.moves.extend(place.map(|it| (owner, it)));
                    if own.is_in_doubt(now_ns) {
                        self.is_round_wanted = true;
                        if let Some(host) = own.host() {
                            look_ups.want(host.to_owned());
                        }
                    }
                });
                self.up = up;
            }
            (None, _) => self.is_round_wanted = true,
        }
        1
    }

    /// Begins the next move, or else a round that is due. Returns the work count.
    pub(super) fn begin(
        &mut self,
        context: &mut Context,
        peers: &mut Peers<'_>,
        cycle: &mut Cycle<'_>,
    ) -> usize {
        let now_ns = context.now_ns();
        if !self.has_work(now_ns) {
            return 0;
        }
        let step = self.moves.pop_front();
        let operation = match step {
            Some(step) => match bind(context, peers, step) {
                Ok(Some(operation)) => operation,
                Ok(None) => return 1,
                Err(refusal) => {
                    report(context, peers, step.0, &refusal);
                    return 1;
                }
            },
            None => BlockingOp::ListInterfaces,
        };
        // If the queue is full, the next round makes up for it.
        self.in_progress = BlockingOps::of(cycle)
            .ask(operation)
            .ok()
            .map(|it| (it, step));
        if step.is_none() {
            self.is_round_wanted = self.in_progress.is_none();
            self.next_round_ns = now_ns + DESTINATION_TIMEOUT_NS;
        }
        1
    }
}

/// Returns the operation that binds the new socket, unless the old one has closed or moved.
fn bind(
    context: &mut Context,
    peers: &mut Peers<'_>,
    (owner, place): Move,
) -> Result<Option<BlockingOp>, Refusal> {
    let Some(own) = peers.own(owner).filter(|it| it.may_move_to(&place)) else {
        return Ok(None);
    };
    let channel = own.channel_to_bind(place);
    match owner {
        SocketOwner::Send(_) => peers.send.bind(context, &channel).map(Some),
        SocketOwner::Receive(id, _) => (peers.receive.channel(id))
            .map(|endpoint| peers.receive.bind(context, &channel, &endpoint.uri))
            .transpose(),
    }
}

fn replace(
    context: &mut Context,
    peers: &mut Peers<'_>,
    (owner, place): Move,
    outcome: Outcome,
) -> Result<(), Refusal> {
    let socket = sockets::bound(&context.settings, outcome, "bind")?;
    let Some(channel) = peers.own(owner).map(|it| it.channel_at(place)) else {
        return Ok(());
    };
    let (uri, bound) = (channel.uri.to_string(), socket.local_address());
    match owner {
        SocketOwner::Send(id) => peers.send.rebind(context, id, &channel, socket)?,
        SocketOwner::Receive(id, destination) => {
            (peers.receive).rebind(context, id, destination, channel, socket)?;
        }
    }
    context.count(SystemCounter::ResolutionChanges);
    tracing::info!("this machine's address has changed; {uri} now has a socket at {bound}");
    Ok(())
}

fn report(context: &mut Context, peers: &mut Peers<'_>, owner: SocketOwner, refusal: &Refusal) {
    if let Some(channel) = peers.own(owner).and_then(OwnAddress::on_failure) {
        context.warn(&format!(
            "a socket cannot move to this machine's new address yet: {}: channel={}",
            refusal.text(),
            channel.uri
        ));
    }
}
