//! The trait of a typed service.

use super::{Context, Data, Upgrade};
use crate::cluster::{CloseReason, Query, QueryError, Rejection};

/// The state of a replicated service, and the functions that change and read it. Run it as a
/// [`Typed`](super::Typed).
///
/// A new cluster begins with the default value. What the functions do may depend only on the state, the
/// arguments and the [`Context`], and not on a clock or random numbers.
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
    /// A message in the output stream or a [notification](Context::notify), or `()`.
    type Event: Data;

    /// The [version](Context::version) from which these types are in force. See [`Self::upgrade`].
    const VERSION: u16 = 1;
    /// The last version that has these types. To change only the logic, raise this, and branch on
    /// [`context.version()`](Context::version).
    const LAST_VERSION: u16 = Self::VERSION;
    /// Raise this in a build that keeps the format of the state, but changes how it holds a value, as
    /// from a `Vec<u8>` to a `VecDeque<u8>`. Members compare only digests of the same version.
    const DIGEST_VERSION: u16 = 0;

    /// Names the service of the previous version, and the [conversions](super::Conversions) from it.
    ///
    /// Until an operator activates [this version](Self::VERSION), that service alone is in force. Its clients then go on,
    /// and a consumer of this one reads all events.
    fn upgrade() -> Upgrade<Self> {
        Upgrade::default()
    }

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

    /// Called when a [timer](Context::schedule_timer) expires.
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

/// Returns the highest version that has the types of `S`.
pub(super) const fn last_version<S: Service>() -> u16 {
    if S::LAST_VERSION > S::VERSION {
        S::LAST_VERSION
    } else {
        S::VERSION
    }
}
