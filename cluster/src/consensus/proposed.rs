//! A proof type which shows that a candidate term has been persisted in `node-state.dat`.

/// Proof that a candidate term is on disk. A member needs it to request or grant a vote, so it
/// never votes in a term that a restart could forget (spec 09 §19.1.1, §19.4 P).
///
/// It is created only when a write to `node-state.dat` completes, or when that file is read at
/// startup.
///
/// ```
/// # use taranis_cluster::consensus::{protocol::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, proof: TermProposed) -> Option<Message> { draft.seal(proof) }
/// ```
/// The constructors from a plain number are private to this crate:
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, term: i64) -> Option<Message> { draft.seal(TermProposed(term)) }
/// ```
/// ```compile_fail
/// # use taranis_cluster::consensus::{protocol::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, term: i64) -> Option<Message> { draft.seal(TermProposed::completed(term)) }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TermProposed(i64);

/// Keeps the `compile_fail` doc test meaningful: if this constructor were renamed, the test would
/// pass for the wrong reason.
const _: fn(i64) -> TermProposed = TermProposed::completed;

impl TermProposed {
    /// Creates the proof. Call this only after writing `node-state.dat` or reading it at startup.
    pub(crate) const fn completed(candidate_term: i64) -> Self {
        Self(candidate_term)
    }

    /// Returns the candidate term.
    #[must_use]
    pub const fn candidate_term(self) -> i64 {
        self.0
    }
}
