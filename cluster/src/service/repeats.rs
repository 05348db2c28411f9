//! The container's part in exactly-once requests: it follows the callers in the log, and repeats an
//! answer that a client has missed (09 §19.4 O 5).

use std::time::Duration;

use taranis_runtime::{
    cycle::Stopping,
    sbe::{Malformed, Message as _},
};

use super::{
    cluster::{Cluster, PeerRunner},
    error::ContainerError,
    session::ClientSession,
    state::{CallbackFailure, ServiceState},
};
use crate::consensus::codecs::callers::{CallerBound, CallerEntry, CallerSnapshot, Repeated};

/// How long a client has to accept a repeated answer before its session is closed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Applies a log entry that Aeron does not define, if it concerns callers. The service's position
/// and time stay as they are, as they do on a member that does not know the entry.
#[cold]
pub(super) fn on_entry(
    state: &mut ServiceState,
    peers: &mut dyn PeerRunner,
    entry: &[u8],
    log_position: i64,
) -> Result<(), CallbackFailure> {
    match CallerEntry::decode(entry) {
        Ok(CallerEntry::CallerBound(bound)) => {
            state.on_bound(&bound);
            if bound.has_wanted() && state.responds() {
                repeat(state, peers, &bound).map_err(|Stopping| CallbackFailure::Stopped)?;
            }
        }
        Ok(CallerEntry::CallerGone(gone)) => {
            state.kept_answers().on_gone(gone.caller);
            state.kept_outcomes().on_gone(gone.caller);
        }
        Ok(CallerEntry::Receipt(it)) => {
            (state.kept_outcomes()).on_received(it.cluster_session_id, it.count);
        }
        Ok(CallerEntry::Unknown(_)) => {}
        Err(malformed) => {
            return Err(CallbackFailure::Failed(ContainerError::Log {
                log_position,
                malformed,
            }));
        }
    }
    Ok(())
}

/// Sends the kept answers to the wanted message, up to the first that cannot be sent.
fn repeat(
    state: &mut ServiceState,
    peers: &mut dyn PeerRunner,
    bound: &CallerBound<'_>,
) -> Result<(), Stopping> {
    let id = bound.cluster_session_id;
    let encode = |(kind, answer)| {
        let repeated = Repeated {
            cluster_session_id: id,
            attempt: bound.attempt,
            kind,
            answer,
        };
        repeated.to_vec()
    };
    let messages: Vec<_> = state
        .kept_answers()
        .answers(id, bound.wanted)
        .map(encode)
        .collect();
    let cluster = &mut Cluster::new(state, peers);
    for message in &messages {
        if !ClientSession::of(id).send_encoded(cluster, TIMEOUT, message)? {
            break;
        }
    }
    Ok(())
}

/// Loads a snapshot record that Aeron does not define, if it holds kept answers or outcomes.
pub(super) fn load(state: &mut ServiceState, record: &[u8]) -> Result<(), Malformed> {
    match CallerSnapshot::decode(record)? {
        CallerSnapshot::AnswersRecord(answers) => state.kept_answers().load(&answers),
        CallerSnapshot::OutcomesRecord(outcomes) => state.kept_outcomes().load(&outcomes),
        CallerSnapshot::CallerRecord(_) | CallerSnapshot::Unknown(_) => {}
    }
    Ok(())
}
