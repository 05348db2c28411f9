//! The trait of a typed service, and the handle that its functions receive.

use std::{
    marker::PhantomData,
    ops::{Deref, DerefMut},
};

use super::data::{Data, Encoder, Form};
use crate::cluster::{ClientSession, CloseReason, Cluster, Cursor, Query, QueryError, Rejection};

/// The state of a replicated service, and the functions that change and read it. Run it as a
/// [`Typed`](super::Typed).
///
/// A new cluster begins with the default value. What the functions do may depend only on the state, the
/// arguments and the [`Context`], and not on a clock, random numbers or the order of a hash map.
///
/// A snapshot or a digest clones the state, which pauses the service, and then a helper thread works on the
/// clone. Keep a large state in persistent collections, such as those of the crate `imbl`, whose clones share
/// their data. The clone must not share anything that changes in place, as an `Arc<Mutex<_>>` does.
///
/// # Errors
/// A [`Rejection`] refuses one event and the member continues, so check a request before you change the
/// state. `?` makes one of a `&str` or a `String`. The test kit reports a change before a rejection.
#[expect(unused_variables, reason = "the names are documentation")]
pub trait Service: Data + Clone + Default + Send {
    /// A message that changes the state, and goes through the log.
    type Request: Data;
    /// The reply to a request.
    type Response: Data;
    /// A message that only reads the state, or `()`.
    type Query: Data;
    /// The reply to a query, or `()`.
    type Answer: Data;
    /// A message in the output stream, or `()`.
    type Event: Data;

    /// The [version](Cluster::version) from which these types are in force. See
    /// [`Typed::then`](super::Typed::then).
    const VERSION: u16 = 1;
    /// The last version that has these types. To change only the logic, raise this, and branch on
    /// [`context.version()`](Cluster::version).
    const LAST_VERSION: u16 = Self::VERSION;
    /// Raise this in a build that keeps the format of the state, but changes how it holds a value, as
    /// from a `Vec<u8>` to a `VecDeque<u8>`. Members compare only digests of the same version.
    const DIGEST_VERSION: u16 = 0;

    /// Applies a committed request. The response goes to the client that has sent it.
    fn apply(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        request: Self::Request,
    ) -> Result<Self::Response, Rejection>;

    /// Answers a query, on one member. `origin` says who has asked, and at which place in the log.
    fn answer(&self, query: Self::Query, origin: &Query<'_>) -> Result<Self::Answer, QueryError> {
        Err(QueryError::Unsupported)
    }

    /// Called when a [timer](Cluster::schedule_timer) expires.
    fn on_timer(&mut self, context: &mut Context<'_, '_, Self>, id: i64) -> Result<(), Rejection> {
        Ok(())
    }

    /// Called when the session in `context` has opened.
    fn on_session_open(&mut self, context: &mut Context<'_, '_, Self>) -> Result<(), Rejection> {
        Ok(())
    }

    /// Called when the session in `context` has closed.
    fn on_session_close(
        &mut self,
        context: &mut Context<'_, '_, Self>,
        reason: CloseReason,
    ) -> Result<(), Rejection> {
        Ok(())
    }

    /// Returns whether a client with this principal may consume the output stream.
    fn may_consume(&self, encoded_principal: &[u8]) -> bool {
        true
    }
}

/// What a service can do during one event. It dereferences to the [`Cluster`], which has the time, the
/// timers and the sessions.
#[non_exhaustive]
pub struct Context<'a, 'c, S> {
    pub(super) cluster: &'a mut Cluster<'c>,
    pub(super) session: Option<ClientSession>,
    pub(super) buffer: &'a mut Vec<u8>,
    /// How what the service sends is encoded at this position of the log.
    pub(super) form: Form,
    pub(super) service: PhantomData<fn() -> S>,
}

impl<S: Service> Context<'_, '_, S> {
    /// Returns the client that has caused the event. A timer and an [offer](Self::offer) have none.
    pub const fn session(&self) -> Option<ClientSession> {
        self.session
    }

    /// Appends an event to the output stream, and returns the cursor after it.
    ///
    /// # Errors
    /// Fails like [`Cluster::publish`].
    #[inline]
    pub fn publish(&mut self, event: &S::Event) -> Result<Cursor, Rejection> {
        Ok(self
            .cluster
            .publish(Encoder::encode(event, self.form, self.buffer))?)
    }

    /// Sends a request through the log to this service. Its response goes nowhere.
    ///
    /// # Errors
    /// Fails like [`Cluster::offer`].
    pub fn offer(&mut self, request: &S::Request) -> Result<i64, Rejection> {
        Ok(self
            .cluster
            .offer(Encoder::encode(request, self.form, self.buffer))?)
    }
}

impl<'c, S> Deref for Context<'_, 'c, S> {
    type Target = Cluster<'c>;

    fn deref(&self) -> &Cluster<'c> {
        self.cluster
    }
}

impl<'c, S> DerefMut for Context<'_, 'c, S> {
    fn deref_mut(&mut self) -> &mut Cluster<'c> {
        self.cluster
    }
}

/// Returns the highest version that has the types of `S`.
pub(super) fn last_version<S: Service>() -> u16 {
    S::VERSION.max(S::LAST_VERSION)
}
