//! The state of a gateway or a consumer, which a member's own client has in place of errors.

use super::agreement::warn;
use crate::{Now, cluster::ClusterError};

/// How long a member's own client waits before it repeats what has failed.
const PAUSE_NS: i64 = 1_000_000_000;

/// What a [`Gateway`](super::Gateway) or a [`Consumer`](super::Consumer) can do after its last poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClientState {
    /// It has no session, or the cluster has yet to accept it.
    Connecting,
    /// It sends requests or reads events.
    Ready,
    /// Its messages are those of a later version. It becomes ready when that is activated.
    AwaitingActivation,
    /// An activation has changed its messages. Go on with a client of the new version.
    Outdated,
    /// Something has failed that may pass, and it keeps trying.
    Retrying,
    /// Its node is stopping. The gateway finishes its requests, and takes no more.
    Closing,
    /// It has ended for good. Go on with a new one.
    Ended,
}

/// The last failure of a client, until it has passed.
pub(super) struct Trouble {
    /// What the log calls a member's own client. Any other returns its errors.
    own: Option<&'static str>,
    state: Option<ClientState>,
    error: Option<ClusterError>,
    pause_until_ns: i64,
}

impl Trouble {
    pub(super) const fn new(own: Option<&'static str>) -> Self {
        Self {
            own,
            state: None,
            error: None,
            pause_until_ns: i64::MIN,
        }
    }

    #[inline]
    pub(super) const fn is_own(&self) -> bool {
        self.own.is_some()
    }

    #[inline]
    pub(super) const fn state(&self) -> Option<ClientState> {
        self.state
    }

    pub(super) const fn error(&self) -> Option<&ClusterError> {
        self.error.as_ref()
    }

    /// Returns whether it is too early to repeat what has failed.
    #[inline]
    pub(super) const fn is_pausing(&self, now: Now) -> bool {
        now.mono_ns < self.pause_until_ns
    }

    #[inline]
    pub(super) fn clear(&mut self) {
        if self.state.take().is_some() {
            self.error = None;
        }
    }

    /// Notes an error and the state that it causes. A member's own client keeps and logs it, and any other fails.
    #[cold]
    pub(super) fn note(
        &mut self,
        state: ClientState,
        error: ClusterError,
        now: Now,
    ) -> Result<(), ClusterError> {
        self.state = Some(state);
        let Some(client) = self.own else {
            return Err(error);
        };
        if self.error.as_ref().map(ToString::to_string) != Some(error.to_string()) {
            let own = format_args!("this member's own {client}");
            match state {
                ClientState::AwaitingActivation => tracing::info!("{own} waits: {error}"),
                ClientState::Retrying => warn(format_args!("{own} keeps trying: {error}")),
                _ => warn(format_args!("{own} has stopped: {error}")),
            }
        }
        if state == ClientState::Retrying {
            self.pause_until_ns = now.mono_ns.saturating_add(PAUSE_NS);
        }
        self.error = Some(error);
        Ok(())
    }
}
