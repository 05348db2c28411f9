//! The handshakes that peers have started (spec 03 §11.2, §11.6).

use std::collections::BTreeMap;

use taranis_runtime::io::Socket;

use super::quotas::{Claim, Quotas, Room};
use crate::driver::encryption::{
    Route, SECOND,
    primitives::Noise,
    wire::{self, Form, Index, KEY},
};

/// The time after which a handshake is forgotten.
const TIMEOUT_NS: i64 = 2 * SECOND;

/// What identifies a message 1: its route, the initiator's index, its ephemeral key and its form. A copy in the shorter form
/// must not get the longer answer.
pub(crate) type Greeting = (Route, Index, [u8; KEY], Form);

enum Stage {
    /// The worker writes message 2, or reads message 3.
    Computing,
    AwaitsThird(Noise),
    /// The peer was refused. The entry stays, so that its repeated messages cost nothing.
    Refused,
}

struct Response {
    greeting: Greeting,
    stage: Stage,
    /// Message 2 as a datagram, once it is written.
    answer: Vec<u8>,
    begun_ns: i64,
}

impl Response {
    /// Returns whether the handshake may be removed. One whose task is with the worker stays, which
    /// bounds the worker's queue.
    fn may_go(&self) -> bool {
        !matches!(self.stage, Stage::Computing)
    }
}

/// The half-open handshakes of an agent.
#[derive(Default)]
pub(crate) struct Responses {
    by_index: BTreeMap<Index, Response>,
    indices: BTreeMap<Greeting, Index>,
    quotas: Quotas,
}

impl Responses {
    pub(crate) fn contains(&self, index: Index) -> bool {
        self.by_index.contains_key(&index)
    }

    /// Returns the stored answer to a repeated message 1. It is empty until it has been written.
    pub(super) fn answer(&self, greeting: &Greeting) -> Option<&[u8]> {
        Some(&self.by_index.get(self.indices.get(greeting)?)?.answer)
    }

    /// Returns whether there is room for another handshake, possibly in place of the oldest.
    pub(super) fn make_room(&mut self, claim: Claim, now_ns: i64) -> bool {
        let may_go = |index| self.by_index.get(&index).is_some_and(Response::may_go);
        let room = self.quotas.room(claim, now_ns, may_go);
        if let Room::InPlaceOf(index) = room {
            self.remove(index);
        }
        room != Room::Full
    }

    /// Adds a handshake whose message 2 the worker is about to write.
    pub(crate) fn begin(&mut self, index: Index, greeting: Greeting, claim: Claim, now_ns: i64) {
        let response = Response {
            greeting,
            stage: Stage::Computing,
            answer: Vec::new(),
            begun_ns: now_ns,
        };
        self.quotas.occupy(claim, index, now_ns);
        self.by_index.insert(index, response);
        self.indices.insert(greeting, index);
    }

    /// Returns the route and the initiator's index of a handshake that waits for the worker.
    pub(super) fn computing(&self, index: Index) -> Option<(Route, Index)> {
        let one = self.by_index.get(&index)?;
        matches!(one.stage, Stage::Computing).then_some((one.greeting.0, one.greeting.1))
    }

    /// Stores message 2, and returns it with its route.
    pub(crate) fn on_second(
        &mut self,
        index: Index,
        noise: Noise,
        second: &[u8],
    ) -> Option<(Route, &[u8])> {
        let (route, initiator) = self.computing(index)?;
        let one = self.by_index.get_mut(&index)?;
        one.stage = Stage::AwaitsThird(noise);
        one.answer = wire::handshake(one.greeting.3.kinds()[1], initiator, second);
        Some((route, &one.answer))
    }

    /// Returns the route of a handshake of the socket that waits for message 3.
    pub(super) fn awaiting_third(&self, socket: Socket, index: Index) -> Option<Route> {
        let one = self
            .by_index
            .get(&index)
            .filter(|it| it.greeting.0.0 == socket)?;
        matches!(one.stage, Stage::AwaitsThird(_)).then_some(one.greeting.0)
    }

    /// Takes the state of a handshake that waits for message 3 in this form, for the worker.
    pub(super) fn take_noise(&mut self, index: Index, form: Form) -> Option<Noise> {
        let one = self.by_index.get_mut(&index);
        let one = one.filter(|it| it.greeting.3 == form)?;
        match std::mem::replace(&mut one.stage, Stage::Computing) {
            Stage::AwaitsThird(noise) => Some(noise),
            other => {
                one.stage = other;
                None
            }
        }
    }

    pub(super) fn on_forged(&mut self, index: Index, noise: Noise) {
        if let Some(one) = self.by_index.get_mut(&index) {
            one.stage = Stage::AwaitsThird(noise);
        }
    }

    pub(super) fn on_refused(&mut self, index: Index) {
        if let Some(one) = self.by_index.get_mut(&index) {
            one.stage = Stage::Refused;
        }
    }

    pub(crate) fn remove(&mut self, index: Index) {
        if let Some(gone) = self.by_index.remove(&index) {
            self.indices.remove(&gone.greeting);
            self.quotas.release(index);
        }
    }

    /// Keeps only the handshakes whose route `keeps` accepts.
    pub(crate) fn retain(&mut self, keeps: impl Fn(Route) -> bool) {
        self.remove_if(|it| !keeps(it.greeting.0));
    }

    pub(crate) fn expire(&mut self, now_ns: i64) {
        self.remove_if(|it| it.may_go() && now_ns - it.begun_ns >= TIMEOUT_NS);
    }

    fn remove_if(&mut self, goes: impl Fn(&Response) -> bool) {
        self.by_index.retain(|index, one| {
            let goes = goes(one);
            if goes {
                self.indices.remove(&one.greeting);
                self.quotas.release(*index);
            }
            !goes
        });
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use taranis_runtime::testing::held::HeldNet;

    use super::*;
    use crate::driver::encryption::handshakes::quotas::Class;

    #[test]
    fn half_open_handshakes_are_bounded_and_those_with_the_worker_stay() {
        let (mut responses, socket) = (Responses::default(), HeldNet::new().socket());
        let index = |number: u16| Index([number as u8, (number >> 8) as u8, 1]);
        let (class, source) = (Class::Unknown, [10, 0, 0, 9].into());
        let claim = Claim {
            socket,
            class,
            source,
        };
        for number in 0..10_000 {
            if responses.make_room(claim, number.into()) {
                let route = (socket, SocketAddr::new(source, number), Index::NONE);
                let greeting = (route, Index::NONE, [0; KEY], Form::Listed);
                responses.begin(index(number), greeting, claim, number.into());
            }
        }
        assert_eq!(responses.by_index.len(), 256);
        assert!(!responses.make_room(claim, SECOND));
        responses.on_refused(index(7));
        responses.on_refused(index(3));
        assert!(responses.make_room(claim, SECOND));
        assert!(responses.contains(index(7)) && !responses.contains(index(3)));
        responses.expire(2 * TIMEOUT_NS);
        assert_eq!(
            [responses.by_index.len(), responses.indices.len()],
            [254; 2]
        );
    }
}
