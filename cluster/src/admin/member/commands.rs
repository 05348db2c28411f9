//! Runs a session's admin commands, each at most once, and logs them.

use taranis_runtime::sbe::Message as _;

use super::{local::Local, membership::Demand};
use crate::{
    NOTICE,
    admin::{
        MS,
        local::{
            Member, OperatorError, PendingActivation, PendingCommand, PendingTransfer,
            integrity::NO_CHECKSUMS,
        },
        messages::{Action, Command, Outcome, Verdict},
    },
};

/// The commands of one session. Only the last one is remembered.
pub(super) struct Commands {
    /// The user and the address, as they appear in the log.
    sender: String,
    last: Option<Accepted>,
}

struct Accepted {
    id: i64,
    name: &'static str,
    began_ns: i64,
    timeout_ns: i64,
    step: Step,
}

enum Step {
    New(Action),
    Toggled(PendingCommand),
    Transferring(PendingTransfer),
    Activating(PendingActivation),
    Ended(Ending),
}

struct Ending {
    verdict: Verdict,
    leader: Option<i32>,
    text: String,
}

impl Step {
    fn ended(verdict: Verdict, text: &str) -> Self {
        Self::Ended(Ending {
            verdict,
            leader: None,
            text: text.to_owned(),
        })
    }
}

impl Commands {
    pub(super) const fn new(sender: String) -> Self {
        Self { sender, last: None }
    }

    pub(super) fn sender(&self) -> &str {
        &self.sender
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    pub(super) fn is_running(&self) -> bool {
        let last = self.last.as_ref();
        last.is_some_and(|last| !matches!(last.step, Step::Ended(_)))
    }

    /// Takes a command, unless it is a repetition. `refusal` is the reason to refuse it, if any.
    ///
    /// A session can send a second command only after the first found that this member does not
    /// lead. That also limits what a refused session can write to the log.
    pub(super) fn take(&mut self, command: &Command, refusal: Option<&str>, now_ns: i64) {
        let is_new = self.last.as_ref().is_none_or(|last| {
            matches!(&last.step, Step::Ended(it) if it.verdict == Verdict::NotLeader)
                && command.command_id > last.id
        });
        if !is_new {
            return;
        }
        let action = Action::of(command);
        let name = action.map_or("UNKNOWN", Action::name);
        let sender = &self.sender;
        let step = match action.filter(|_| refusal.is_none()) {
            Some(action) => {
                tracing::info!(target: NOTICE, "admin command {name} from {sender}: accepted");
                Step::New(action)
            }
            None => {
                let why = refusal.unwrap_or("this release does not know the command");
                tracing::warn!("admin command {name} from {sender}: refused: {why}");
                Step::ended(Verdict::Failed, &format!("{name} is refused: {why}"))
            }
        };
        self.last = Some(Accepted {
            id: command.command_id,
            name,
            began_ns: now_ns,
            timeout_ns: command.timeout_ms.saturating_mul(MS),
            step,
        });
    }

    /// Returns what the running command needs from the consensus module.
    pub(super) fn demand(&self) -> Option<Demand> {
        let last = self.last.as_ref()?;
        let since_ns = match &last.step {
            Step::New(_) => last.began_ns,
            Step::Transferring(transfer) => transfer.needs_members_since()?,
            Step::Toggled(_) | Step::Activating(_) | Step::Ended(_) => return None,
        };
        Some(Demand {
            since_ns,
            is_for_command: true,
        })
    }

    /// Advances the running command. Returns whether it has ended in this call.
    pub(super) fn poll(&mut self, local: &Local, now_ns: i64) -> bool {
        let is_running = self.is_running();
        let Some(last) = self.last.as_mut().filter(|_| is_running) else {
            return false;
        };
        match last.advance(local, now_ns) {
            Ok(None) => {}
            Ok(Some(step)) => last.step = step,
            Err(error) => last.step = Step::ended(Verdict::Failed, &error.to_string()),
        }
        let (Step::Ended(ending), name, sender) = (&last.step, last.name, &self.sender) else {
            return false;
        };
        let text = &ending.text;
        if ending.verdict == Verdict::Done {
            tracing::info!(target: NOTICE, "admin command {name} from {sender}: done: {text}");
        } else {
            tracing::warn!("admin command {name} from {sender}: failed: {text}");
        }
        true
    }

    /// Logs a command that is still running when the node stops.
    pub(super) fn abandon(&self) {
        if let Some(Accepted { name, .. }) = self.last.as_ref().filter(|_| self.is_running()) {
            let sender = &self.sender;
            tracing::warn!("admin command {name} from {sender}: unconfirmed: the node stops");
        }
    }

    /// Returns the encoded result of the last command, if it has ended.
    pub(super) fn outcome(&self, token: i64) -> Option<Vec<u8>> {
        let last = self.last.as_ref()?;
        let Step::Ended(ending) = &last.step else {
            return None;
        };
        let outcome = Outcome {
            token,
            command_id: last.id,
            verdict: ending.verdict,
            leader_member_id: ending.leader,
            text: ending.text.as_bytes(),
        };
        Some(outcome.to_vec())
    }
}

impl Accepted {
    /// Returns the next step, or `None` if the command stays at this one.
    fn advance(&mut self, local: &Local, now_ns: i64) -> Result<Option<Step>, OperatorError> {
        let next = match (&mut self.step, local.member()) {
            (Step::New(action), Some(member)) if member.leads() || *action == Action::Scrub => {
                begin(*action, member, local, self.began_ns, now_ns)?
            }
            (Step::Toggled(command), Some(member)) => {
                let done = command.poll(member, now_ns).transpose()?;
                done.map(|text| Step::ended(Verdict::Done, &text))
            }
            (Step::Activating(activation), Some(member)) => {
                let done = activation.poll(member)?;
                done.map(|text| Step::ended(Verdict::Done, &text))
            }
            (Step::Transferring(transfer), Some(member)) => {
                let members = |since_ns| Ok(local.members_since(since_ns));
                transfer.poll(member, now_ns, members)?.map(|leader| {
                    Step::Ended(Ending {
                        verdict: Verdict::Done,
                        leader: Some(leader),
                        text: format!("member {leader} leads"),
                    })
                })
            }
            _ => Some(Step::ended(Verdict::NotLeader, "this member does not lead")),
        };
        let waited_ns = now_ns - self.began_ns;
        if next.is_none() && waited_ns > self.timeout_ns {
            return Err(OperatorError::Timeout {
                command: self.name,
                waited_ms: waited_ns / MS,
            });
        }
        Ok(next)
    }
}

/// Sets the leader's control toggle, or starts a scrub. A transfer first waits for the membership.
fn begin(
    action: Action,
    member: &Member,
    local: &Local,
    began_ns: i64,
    now_ns: i64,
) -> Result<Option<Step>, OperatorError> {
    Ok(match action {
        Action::Scrub => Some(match member.view.archive() {
            Some(archive) if archive.request_scrub() => {
                Step::ended(Verdict::Done, "the scrub has begun")
            }
            _ => Step::ended(Verdict::Failed, NO_CHECKSUMS),
        }),
        Action::Toggle(command) => Some(Step::Toggled(PendingCommand::begin(
            member, command, now_ns,
        )?)),
        Action::Activate(to) => Some(Step::Activating(PendingActivation::begin(member, to)?)),
        Action::Transfer(to) => match local.members_since(began_ns) {
            Some(members) => {
                let transfer = PendingTransfer::begin(member, to, &members)?;
                Some(Step::Transferring(transfer))
            }
            None => None,
        },
    })
}
