//! The digest of a state, and the clone from which a long one is hashed or saved.

use std::panic::{AssertUnwindSafe, catch_unwind};

use taranis_cluster::service::typed::{Hashing, Verdict, Work};

use super::{
    data::{Data, Stop, hash},
    stack::on_large_stack,
};

/// Hashes a whole state, unless it is longer than `length_max` or no longer wanted.
pub(super) fn of_whole(
    state: &impl Data,
    length_max: usize,
    is_wanted: &dyn Fn() -> bool,
) -> Option<Hashing> {
    let hashed = guarded(|| match hash(state, length_max, is_wanted) {
        Err(Stop::Unwanted) => Ok(None),
        hashed => hashed.map(Some),
    });
    hashed.map_err(Verdict::not_checked).transpose()
}

/// Clones a state, and returns the work that hashes the clone.
pub(super) fn of_clone<S: Data + Clone + Send>(state: &S, is_shallow: bool) -> Work<Hashing> {
    let clone = guarded(|| clone_unless_deep(state, is_shallow));
    Box::new(move |is_wanted| {
        let clone = clone.map_err(Verdict::not_checked)?;
        let hashed = of_whole(&clone, usize::MAX, is_wanted);
        on_large_stack(|| drop(clone)).map_err(Verdict::not_checked)?;
        hashed.unwrap_or_else(|| Err(Verdict::not_checked(Stop::Unwanted)))
    })
}

/// Clones a state, on the large stack. A derived `Clone` cannot stop before the end of that stack, so a hash
/// measures the depth first, unless the state's type bounds it.
pub(super) fn clone_unless_deep<S: Data + Clone>(state: &S, is_shallow: bool) -> Result<S, Stop> {
    if !is_shallow {
        hash(state, usize::MAX, &|| true)?;
    }
    Ok(state.clone())
}

/// Runs the state's own code on the large stack. Its panic must not stop a member that only compares.
fn guarded<T>(run: impl FnOnce() -> Result<T, Stop>) -> Result<T, String> {
    on_large_stack(|| catch_unwind(AssertUnwindSafe(run)))
        .map_err(|error| format!("there is no memory for a large stack: {error}"))?
        .map_err(|_| "the state's Clone or one of its conversions has panicked")?
        .map_err(|stop| stop.to_string())
}
