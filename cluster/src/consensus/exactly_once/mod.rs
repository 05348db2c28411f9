//! The rules of exactly-once requests (09 §19.4 O), as state machines without I/O.
//!
//! A *caller* is a client that outlives its sessions. Every member counts each caller's messages in
//! the log. In each new session and each new term, the client binds its session to its caller and
//! learns the count. A message whose number the count has reached was applied. Any other message
//! never will be, so it is safe to send it again.
//!
//! ```text
//!   Caller ── Bind ──► Table (leader) ── CallerBound ──► log ──► Table, KeptAnswers (all members)
//!   Caller ◄─ Bound ── once that entry is committed
//!   Caller ◄─ Repeated ── KeptAnswers (leader), if the wanted message was applied
//! ```
//!
//! | File | State machine | Driven by |
//! |---|---|---|
//! | `caller` | [`Caller`], the client's side | `client/session/numbering.rs` |
//! | `table` | [`Table`], the counts | `module/sessions/callers` |
//! | `kept` | [`KeptAnswers`], the latest answers of a service | `service/repeats.rs` |
//! | `outcomes` | `KeptOutcomes`, what a client with a window has yet to receive | `service/repeats.rs` |
//!
//! The model test in `taranis-sim` drives `caller`, `table` and `kept` through random faults.

mod caller;
mod directory;
mod kept;
mod outcomes;
mod table;

pub use caller::{Caller, Fate, RolledBack, Settlement};
pub use kept::KeptAnswers;
pub(crate) use outcomes::{KeptOutcomes, Outcome};
pub use table::{Binding, Change, FIRST_SECRET_ID, Grant, Table, TornEntry};
