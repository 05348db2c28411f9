//! A proof type which shows that a candidate term has been persisted in `node-state.dat`.

/// A candidate term that is on disk: nobody is asked for a vote, and none is given, in a term that a restart could forget (spec 09 §19.1.1, §19.4 P).
///
/// Maker: the completed write of `node-state.dat`, and its reader at start.
///
/// ```
/// # use taranis_cluster::{election::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, proof: TermProposed) -> Option<Message> { draft.seal(proof) }
/// ```
/// The same with a number, and by the makers' way, does not compile:
/// ```compile_fail
/// # use taranis_cluster::{election::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, term: i64) -> Option<Message> { draft.seal(TermProposed(term)) }
/// ```
/// ```compile_fail
/// # use taranis_cluster::{election::{UnsentMessage, Message}, proposed::TermProposed};
/// fn ask(draft: UnsentMessage, term: i64) -> Option<Message> { draft.seal(TermProposed::completed(term)) }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TermProposed(i64);

/// The doc test names it: were it only renamed, the test would still fail to compile.
const _: fn(i64) -> TermProposed = TermProposed::completed;

impl TermProposed {
    /// For the completed write of `node-state.dat` and its reader at start alone.
    pub(crate) const fn completed(candidate_term: i64) -> Self {
        Self(candidate_term)
    }

    /// The candidate term.
    #[must_use]
    pub const fn candidate_term(self) -> i64 {
        self.0
    }
}
