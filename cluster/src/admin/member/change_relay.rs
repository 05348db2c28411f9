//! Passes a session's requests to change the members on to the consensus module, and logs them.
//!
//! The relay never repeats a request by itself. Otherwise an interrupted tool's request could undo
//! the operator's next one.

use taranis_runtime::sbe::Message as _;

use super::{local::Local, membership::Demand};
use crate::{
    NOTICE,
    admin::messages::{ChangeCommand, ChangeOutcome},
    consensus::codecs::roster::{ChangeRequest, ChangeVerdict},
};

/// The latest request of a session.
#[derive(Default)]
pub(super) struct ChangeRelay(Option<Request>);

struct Request {
    command_id: i64,
    changes: String,
    /// The command and its sender, as they appear in the log.
    title: String,
    correlation_id: Option<i64>,
    /// The fields `is_accepted` and `first_version` of a repetition that waits to be passed on.
    unsent: Option<(bool, i64)>,
    answer: Option<(ChangeVerdict, Vec<u8>)>,
    owes_answer: bool,
}

impl Request {
    fn has_ended(&self) -> bool {
        use ChangeVerdict::{Done, Refused};
        matches!(self.answer, Some((Done | Refused, _)))
    }
}

impl ChangeRelay {
    /// Takes a request or its repetition. `refusal` is the reason to refuse it, if any.
    pub(super) fn take(
        &mut self,
        command: &ChangeCommand<'_>,
        sender: &str,
        refusal: Option<&str>,
    ) {
        let (command_id, is_first) = (command.command_id, self.0.is_none());
        if self.0.as_ref().is_none_or(|it| it.command_id < command_id) {
            let changes = command.changes.replace('\n', "; ");
            let title = format!("admin command CHANGE {changes:?} from {sender}");
            match refusal {
                None => tracing::info!(target: NOTICE, "{title}: received"),
                // A session that may not send commands writes only one line to the log.
                Some(why) if is_first => tracing::warn!("{title}: refused: {why}"),
                Some(_) => {}
            }
            self.0 = Some(Request {
                command_id,
                changes: command.changes.to_owned(),
                title,
                correlation_id: None,
                unsent: None,
                answer: refusal.map(|why| (ChangeVerdict::Refused, why.into())),
                owes_answer: false,
            });
        }
        match self.0.as_mut().filter(|it| it.command_id == command_id) {
            Some(request) if request.has_ended() => request.owes_answer = true,
            Some(request) => request.unsent = Some((command.is_accepted, command.first_version)),
            None => {}
        }
    }

    /// Returns whether something waits to be sent.
    pub(super) fn is_busy(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|it| it.unsent.is_some() || it.owes_answer)
    }

    /// Returns a demand that opens the streams to the consensus module, if they are needed.
    pub(super) fn demand(&self) -> Option<Demand> {
        self.0.as_ref()?.unsent.map(|_| Demand {
            since_ns: i64::MIN,
            is_for_command: true,
        })
    }

    /// Exchanges the request and its answer with the consensus module.
    pub(super) fn poll(&mut self, local: &mut Local) {
        let Some(request) = self.0.as_mut().filter(|it| !it.has_ended()) else {
            return;
        };
        let next_id = || local.next_correlation_id();
        let correlation_id = *request.correlation_id.get_or_insert_with(next_id);
        if let Some((verdict, text)) = local.membership.take_change_answer(correlation_id) {
            let (title, shown) = (&request.title, String::from_utf8_lossy(&text));
            let shown = shown.replace(char::is_control, " ");
            match verdict {
                ChangeVerdict::Done => tracing::info!(target: NOTICE, "{title}: done: {shown}"),
                ChangeVerdict::Refused => tracing::warn!("{title}: failed: {shown}"),
                ChangeVerdict::Accepted | ChangeVerdict::Later => {}
            }
            (request.answer, request.owes_answer) = (Some((verdict, text)), true);
        }
        // The tool repeats a request that cannot be offered now.
        let unsent = request.unsent.take().filter(|_| !request.has_ended());
        if let Some((is_accepted, first_version)) = unsent {
            local.membership.offer_change(&ChangeRequest {
                correlation_id,
                via_member_id: None,
                is_accepted,
                first_version,
                changes: &request.changes,
            });
        }
    }

    /// Returns the encoded answer that the tool has not been sent yet.
    pub(super) fn take_outcome(&mut self, token: i64) -> Option<Vec<u8>> {
        let request = self.0.as_mut().filter(|it| it.owes_answer)?;
        request.owes_answer = false;
        let (verdict, text) = request.answer.as_ref()?;
        let outcome = ChangeOutcome {
            token,
            command_id: request.command_id,
            verdict: *verdict,
            text,
        };
        Some(outcome.to_vec())
    }
}
