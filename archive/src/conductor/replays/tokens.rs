//! Replay tokens, which authorise a replay over a response channel (06 §5.7).
//!
//! The client sends such a replay request on a separate publication, to which the replay is the
//! response. The request therefore does not arrive on its control session's image, and the token
//! identifies the session instead.

use std::collections::VecDeque;

use taranis_runtime::cycle::Rng;
use taranis_transport::uri::ChannelUri;

use super::params::ReplayParams;
pub(crate) use crate::secret_rng::{Key, system_key};
use crate::{
    codecs::ControlRequest,
    error::Refusal,
    secret_rng::{SecretRng, seeded_key},
};

/// The maximum number of replay tokens that are valid at once.
const TOKENS_MAX: usize = 4096;

/// The replay tokens that have been issued, oldest first, and their generator.
#[derive(Debug)]
pub(crate) struct Tokens {
    given: VecDeque<Token>,
    rng: SecretRng,
}

#[derive(Debug)]
struct Token {
    value: i64,
    session_id: i64,
    recording_id: i64,
    deadline_ns: i64,
}

impl Tokens {
    /// Creates the generator. Without a `key` from the operating system, it derives one from
    /// `seeded`, so that simulations are reproducible.
    pub(crate) fn new(key: Option<Key>, mut seeded: Rng) -> Self {
        let key = key.unwrap_or_else(|| seeded_key(&mut seeded));
        Self {
            given: VecDeque::new(),
            rng: SecretRng::from_key(key),
        }
    }

    /// Returns a random id for a control session or a replication. It is positive, and long enough
    /// that it neither repeats nor can be guessed.
    pub(crate) fn draw_id(&mut self) -> i64 {
        self.rng.draw_token().max(1)
    }

    /// Issues a token that lets a session replay a recording within `timeout_ns`.
    pub(crate) fn issue(
        &mut self,
        session_id: i64,
        recording_id: i64,
        now_ns: i64,
        timeout_ns: i64,
    ) -> Result<i64, Refusal> {
        self.expire(now_ns);
        if self.given.len() == TOKENS_MAX {
            return Err(Refusal::generic(format!(
                "max replay tokens reached {TOKENS_MAX}"
            )));
        }
        let value = self.rng.draw_token();
        self.given.push_back(Token {
            value,
            session_id,
            recording_id,
            deadline_ns: now_ns.saturating_add(timeout_ns),
        });
        Ok(value)
    }

    /// Returns the id of the session that a token was issued to, unless the token has expired.
    pub(crate) fn session_of(&mut self, value: i64, recording_id: i64, now_ns: i64) -> Option<i64> {
        self.expire(now_ns);
        let mut given = self.given.iter();
        let token = given.find(|token| token.value == value && token.recording_id == recording_id);
        token.map(|token| token.session_id)
    }

    /// Drops the expired tokens. They are dropped on use, so they need no deadline.
    fn expire(&mut self, now_ns: i64) {
        let expired = self
            .given
            .partition_point(|token| token.deadline_ns <= now_ns);
        self.given.drain(..expired);
    }
}

/// Returns the replay and its token, if the request is a replay by token on a response channel.
pub(crate) fn replay_by_token<'a>(request: &ControlRequest<'a>) -> Option<(ReplayParams<'a>, i64)> {
    let (ask, token) = match request {
        ControlRequest::ReplayRequest(one) => (ReplayParams::of(one), one.replay_token),
        ControlRequest::BoundedReplayRequest(one) => {
            (ReplayParams::of_bounded(one), one.replay_token)
        }
        _ => return None,
    };
    let is_by_token = token != -1
        && ChannelUri::parse(ask.channel)
            .ok()?
            .has_control_mode_response();
    is_by_token.then_some((ask, token))
}

#[cfg(test)]
mod tests {
    use taranis_runtime::io::{Disk, MemoryDisk, OsDisk};

    use super::*;

    #[test]
    fn tokens_depend_on_the_seed_only_on_a_simulated_disk() {
        let first = |disk: &dyn Disk, seed| {
            Tokens::new(system_key(disk), Rng::with_seed(seed))
                .rng
                .draw_token()
        };
        assert_ne!(first(&OsDisk, 1), first(&OsDisk, 1));
        let simulated = MemoryDisk::default();
        assert_eq!(first(&simulated, 1), first(&simulated, 1));
        assert_ne!(first(&simulated, 1), first(&simulated, 2));
    }
}
