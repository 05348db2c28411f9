//! The handshakes that an agent has started, and the repetition of their messages
//! (spec 03 §11.2).

use std::collections::BTreeMap;

use taranis_runtime::io::Socket;

use super::quotas::{Claim, Quotas, Room};
use crate::driver::encryption::{
    MS, Route, SECOND,
    primitives::Noise,
    wire::{self, Form, Index},
};

/// The shortest and the longest pause before a message is repeated. They are those of SETUP frames.
const PAUSE_MIN_NS: i64 = 2 * MS;
const PAUSE_MAX_NS: i64 = 100 * MS;
/// The longest pause for a peer that may have no encryption, and counts each message as invalid.
const OPTIONAL_PAUSE_NS: i64 = SECOND;
/// The time after the last demand for a link during which message 1 is repeated.
const DEMAND_NS: i64 = 300 * MS;
/// The time after which a handshake is given up if it is not wanted, or not confirmed.
const TIMEOUT_NS: i64 = 2 * SECOND;
/// The time for which a peer is left alone after its key was refused.
const REFUSED_NS: i64 = SECOND;
/// The time without an answer after which the operator is told.
const UNANSWERED_NS: i64 = 5 * SECOND;

/// How soon a link is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Demand {
    /// A control frame was dropped, so message 1 is sent in its place.
    Now,
    /// As `Now`, for a reply to the source of a datagram. That address may be forged, so a reply
    /// that can travel in plain text starts no handshake. The sender starts it.
    Reply,
    Soon,
    /// The frames travel in plain text meanwhile.
    Optional,
    /// A group's data has arrived from an unknown sender. It may be forged, so message 1 is sent at
    /// most once for each such datagram.
    Once,
}

/// Why and how a handshake begins.
#[derive(Clone, Copy)]
pub(crate) struct Purpose {
    pub(super) form: Form,
    pub(super) demand: Demand,
    pub(super) is_renewal: bool,
}

enum Stage {
    /// The worker writes message 1, or reads message 2.
    Computing,
    AwaitsSecond(Noise),
    AwaitsConfirmation,
    Refused,
}

struct Initiation {
    index: Index,
    form: Form,
    stage: Stage,
    /// The datagram to repeat, and the time at which it was written.
    message: Vec<u8>,
    written_ns: i64,
    sent_ns: Option<i64>,
    wanted_ns: i64,
    demand: Demand,
    /// Whether the route had a link. A peer that does not answer has then gone, which is normal.
    is_renewal: bool,
}

impl Initiation {
    fn enter(&mut self, stage: Stage, message: Vec<u8>, now_ns: i64) {
        (self.stage, self.message) = (stage, message);
        (self.written_ns, self.sent_ns) = (now_ns, None);
    }

    fn end_ns(&self) -> i64 {
        match self.stage {
            Stage::Computing => i64::MAX,
            Stage::AwaitsSecond(_) => self.wanted_ns + TIMEOUT_NS,
            Stage::AwaitsConfirmation => self.written_ns + TIMEOUT_NS,
            Stage::Refused => self.written_ns + REFUSED_NS,
        }
    }

    /// Returns when the message is to be sent next.
    fn send_ns(&self) -> i64 {
        let is_first = match self.stage {
            Stage::Computing | Stage::Refused => return i64::MAX,
            Stage::AwaitsSecond(_) => true,
            Stage::AwaitsConfirmation => false,
        };
        let Some(sent_ns) = self.sent_ns else {
            return self.written_ns;
        };
        let backoff_ns = (sent_ns - self.written_ns) / 3;
        let pause_ns = match self.demand {
            Demand::Now | Demand::Reply if is_first && self.wanted_ns > sent_ns => PAUSE_MIN_NS,
            Demand::Once if is_first && self.wanted_ns <= sent_ns => return i64::MAX,
            Demand::Optional if is_first => backoff_ns.clamp(PAUSE_MIN_NS, OPTIONAL_PAUSE_NS),
            _ => backoff_ns.clamp(PAUSE_MIN_NS, PAUSE_MAX_NS),
        };
        if is_first && sent_ns + pause_ns > self.wanted_ns + DEMAND_NS {
            return i64::MAX;
        }
        sent_ns + pause_ns
    }
}

/// What [`Initiations::check`] finds.
pub(crate) enum Due<'a> {
    /// A message to send. The callback returns whether it was queued.
    Send(&'a [u8]),
    /// Message 1 has long had no answer.
    Unanswered,
    /// The handshake is given up, because the link with this index was not confirmed.
    Unconfirmed(Index),
}

/// The handshakes that an agent has started, at most one for each route.
#[derive(Default)]
pub(crate) struct Initiations {
    by_route: BTreeMap<Route, Initiation>,
    routes: BTreeMap<Index, Route>,
    /// The slots of the handshakes with unknown multicast senders.
    joins: Quotas,
    due_ns: Option<i64>,
}

impl Initiations {
    pub(crate) fn contains(&self, index: Index) -> bool {
        self.routes.contains_key(&index)
    }

    /// Takes a slot for the handshake `index` with an unknown multicast sender, possibly that of an
    /// unanswered one. Returns whether there was one.
    pub(super) fn claim_join(&mut self, claim: Claim, index: Index, now_ns: i64) -> bool {
        let may_go = |index| {
            let one = self.routes.get(&index).and_then(|it| self.by_route.get(it));
            one.is_some_and(|it| matches!(it.stage, Stage::AwaitsSecond(_) | Stage::Refused))
        };
        match self.joins.room(claim, now_ns, may_go) {
            Room::Full => return false,
            Room::InPlaceOf(old) => self.remove(old),
            Room::Free => {}
        }
        self.joins.occupy(claim, index, now_ns);
        true
    }

    fn remove(&mut self, index: Index) {
        if let Some(route) = self.routes.remove(&index) {
            self.by_route.remove(&route);
            self.joins.release(index);
        }
    }

    pub(super) fn due_ns(&self) -> Option<i64> {
        self.due_ns
    }

    /// Records that a link is needed. Returns `false` if the route has no handshake yet.
    pub(crate) fn want(&mut self, route: Route, demand: Demand, now_ns: i64) -> bool {
        let Some(one) = self.by_route.get_mut(&route) else {
            return false;
        };
        (one.wanted_ns, one.demand) = (now_ns, demand);
        self.due_ns = earliest(self.due_ns, one.send_ns());
        true
    }

    /// Adds a handshake whose message 1 the worker is about to write.
    pub(crate) fn begin(
        &mut self,
        route: Route,
        index: Index,
        Purpose {
            form,
            demand,
            is_renewal,
        }: Purpose,
        now_ns: i64,
    ) {
        let initiation = Initiation {
            index,
            form,
            stage: Stage::Computing,
            message: Vec::new(),
            written_ns: now_ns,
            sent_ns: None,
            wanted_ns: now_ns,
            demand,
            is_renewal,
        };
        self.by_route.insert(route, initiation);
        self.routes.insert(index, route);
    }

    /// Returns the route of a handshake that waits for the worker.
    pub(super) fn computing(&self, index: Index) -> Option<Route> {
        let route = self.routes.get(&index)?;
        matches!(self.by_route.get(route)?.stage, Stage::Computing).then_some(*route)
    }

    fn change(&mut self, index: Index, change: impl FnOnce(&mut Initiation)) {
        let route = self.computing(index);
        if let Some(one) = route.and_then(|route| self.by_route.get_mut(&route)) {
            change(one);
            self.due_ns = earliest(self.due_ns, one.send_ns().min(one.end_ns()));
        }
    }

    pub(crate) fn on_first(&mut self, index: Index, noise: Noise, first: &[u8], now_ns: i64) {
        let owner = self.routes.get(&index).map_or(Index::NONE, |route| route.2);
        self.change(index, |it| {
            let message = wire::handshake(it.form.kinds()[0], owner, first);
            it.enter(Stage::AwaitsSecond(noise), message, now_ns)
        });
    }

    /// Returns the route of a handshake of the socket that waits for message 2.
    pub(super) fn awaiting_second(&self, socket: Socket, index: Index) -> Option<Route> {
        let route = self.routes.get(&index).filter(|route| route.0 == socket)?;
        matches!(self.by_route.get(route)?.stage, Stage::AwaitsSecond(_)).then_some(*route)
    }

    /// Adds a cookie to the next repetition of message 1. Later ones go without it, because the
    /// cookie may be forged, and an older responder drops a message that has one.
    pub(crate) fn on_cookie(&mut self, socket: Socket, index: Index, cookie: u32) {
        let route = self.awaiting_second(socket, index);
        if let Some(one) = route.and_then(|route| self.by_route.get_mut(&route)) {
            wire::set_cookie(&mut one.message, cookie);
        }
    }

    /// Lets a handshake begin again with certificates, and returns its route and its demand.
    pub(super) fn sign(&mut self, index: Index) -> Option<(Route, Demand)> {
        let route = self.computing(index)?;
        let one = self.by_route.get_mut(&route)?;
        one.form = Form::Signed;
        Some((route, one.demand))
    }

    /// Takes the state of a handshake that waits for message 2 in this form, for the worker.
    pub(super) fn take_noise(&mut self, index: Index, form: Form) -> Option<Noise> {
        let one = self.by_route.get_mut(self.routes.get(&index)?);
        let one = one.filter(|it| it.form == form)?;
        match std::mem::replace(&mut one.stage, Stage::Computing) {
            Stage::AwaitsSecond(noise) => Some(noise),
            other => {
                one.stage = other;
                None
            }
        }
    }

    pub(super) fn on_forged(&mut self, index: Index, noise: Noise) {
        self.change(index, |it| it.stage = Stage::AwaitsSecond(noise));
    }

    pub(crate) fn on_third(&mut self, index: Index, remote: Index, third: &[u8], now_ns: i64) {
        self.change(index, |it| {
            let message = wire::handshake(it.form.kinds()[2], remote, third);
            it.enter(Stage::AwaitsConfirmation, message, now_ns)
        });
    }

    pub(super) fn on_refused(&mut self, index: Index, now_ns: i64) {
        self.change(index, |it| it.enter(Stage::Refused, Vec::new(), now_ns));
    }

    /// Ends the handshake of a route that now has the link `index`. One that has made another link
    /// goes on, because the peer may be sending on that link already.
    pub(super) fn on_linked(&mut self, route: Route, index: Index) {
        if let Some(one) = self.by_route.get(&route)
            && (one.index == index || !matches!(one.stage, Stage::AwaitsConfirmation))
        {
            self.remove(one.index);
        }
    }

    /// Keeps only the handshakes whose route `keeps` accepts.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Route) -> bool) {
        self.by_route.retain(|route, _| keeps(*route));
        self.routes.retain(|index, route| {
            let is_kept = keeps(*route);
            if !is_kept {
                self.joins.release(*index);
            }
            is_kept
        });
    }

    /// Passes what is due to `act`, and removes the handshakes that have timed out.
    pub(crate) fn check(&mut self, now_ns: i64, mut act: impl FnMut(Route, Due<'_>) -> bool) {
        if self.due_ns.take_if(|due_ns| now_ns >= *due_ns).is_none() {
            return;
        }
        self.by_route.retain(|route, one| {
            if now_ns >= one.end_ns() {
                if matches!(one.stage, Stage::AwaitsConfirmation) {
                    act(*route, Due::Unconfirmed(one.index));
                }
                self.routes.remove(&one.index);
                self.joins.release(one.index);
                return false;
            }
            if now_ns >= one.send_ns() && act(*route, Due::Send(&one.message)) {
                one.sent_ns = Some(now_ns);
                wire::set_cookie(&mut one.message, 0);
                if route.2 == Index::NONE
                    && !one.is_renewal
                    && one.demand != Demand::Optional
                    && now_ns - one.written_ns >= UNANSWERED_NS
                {
                    act(*route, Due::Unanswered);
                }
            }
            self.due_ns = earliest(self.due_ns, one.send_ns().min(one.end_ns()));
            true
        });
    }
}

fn earliest(due_ns: Option<i64>, other_ns: i64) -> Option<i64> {
    Some(due_ns.unwrap_or(i64::MAX).min(other_ns)).filter(|ns| *ns < i64::MAX)
}
