//! The live merge of a replication. Once the replay has nearly caught up, the live destination is
//! added, and then the replay destination is removed (07 §8.2).

use taranis_transport::client::{Pending, Subscription};

use super::{
    order::ReplicationOrder,
    session::{ImageProgress, LocalRecording, Replicating, failure},
    steps::{Connected, ReplicationStep, late},
};
use crate::error::Refusal;

/// The maximum number of bytes by which the source may lead when the live destination is added. A
/// quarter of the term length applies if that is smaller.
const LIVE_ADD_WINDOW_MAX: i64 = 32 * 1024 * 1024;
/// The number of consecutive position queries that may time out before the replication fails.
const ATTEMPTS: u8 = 3;

/// The destinations of a recording subscription with `control-mode=manual`.
#[derive(Debug, Default)]
pub(super) struct Destinations {
    /// The replay destination, once it has been added.
    replay: Option<String>,
    pending: Vec<Pending<()>>,
}

impl Destinations {
    /// Adds the replay destination, unless it was added before.
    pub(super) fn add_replay(
        &mut self,
        subscription: &Subscription,
        destination: &str,
    ) -> Result<(), Refusal> {
        if self.replay.is_none() {
            self.add(subscription, destination)?;
            self.replay = Some(destination.to_owned());
        }
        Ok(())
    }

    /// Polls for the driver's responses to added destinations, and fails if one was rejected.
    pub(super) fn poll(&mut self) -> Result<(), Refusal> {
        let mut refused = None;
        self.pending.retain_mut(|pending| match pending.poll() {
            Ok(answer) => answer.is_none(),
            Err(error) => {
                refused.get_or_insert(error);
                false
            }
        });
        refused.map_or(Ok(()), |error| Err(failure(error)))
    }

    fn add(&mut self, subscription: &Subscription, destination: &str) -> Result<(), Refusal> {
        let pending = subscription.async_add_destination(destination);
        self.pending.push(pending.map_err(failure)?);
        Ok(())
    }

    /// Removes the replay destination, without waiting for the driver's response.
    fn remove_replay(&mut self, subscription: &Subscription) -> Result<(), Refusal> {
        if let Some(destination) = self.replay.take() {
            let pending = subscription.async_remove_destination(&destination);
            drop(pending.map_err(failure)?);
        }
        Ok(())
    }
}

impl Connected {
    /// Queries the source's recorded position.
    pub(super) fn ask_position(
        &mut self,
        order: &ReplicationOrder,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let id = order.src_recording_id;
        self.outstanding = self.source.ask(|session| session.recording_position(id))?;
        let words = "failed to send recording position request";
        late(self.outstanding.is_some().into(), is_late, words)
    }

    /// Waits for the source's recorded position, before the replay of a live merge starts.
    pub(super) fn await_position(
        &mut self,
        correlation_id: i64,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let Some(position) = self.source.answer(correlation_id)? else {
            return late(0, is_late, "failed to get recording position");
        };
        self.live = Some(active(position)?);
        self.enter(ReplicationStep::Extending);
        Ok(Replicating::Worked(1))
    }

    pub(super) fn catch_up(
        &mut self,
        live: i64,
        image: Option<ImageProgress>,
    ) -> Result<Replicating, Refusal> {
        let image = image.ok_or_else(closed)?;
        if image.position >= live {
            self.enter(ReplicationStep::Joining {
                is_added: false,
                attempts_left: ATTEMPTS,
            });
            return Ok(Replicating::Worked(1));
        }
        if image.is_closed {
            return Err(closed());
        }
        Ok(Replicating::Worked(0))
    }

    /// Handles the response to a position query. Adds the live destination once the copy is close
    /// to the source, and removes the replay destination once it has caught up.
    pub(super) fn join(
        &mut self,
        order: &ReplicationOrder,
        correlation_id: i64,
        local: LocalRecording<'_>,
        is_late: bool,
    ) -> Result<Replicating, Refusal> {
        let answer = self.source.answer(correlation_id)?;
        let image = local.image.ok_or_else(closed)?;
        let ReplicationStep::Joining {
            is_added,
            attempts_left,
        } = &mut self.step
        else {
            return Ok(Replicating::Worked(0));
        };
        let Some(position) = answer else {
            if image.is_closed {
                return Err(closed());
            }
            if !is_late {
                return Ok(Replicating::Worked(0));
            }
            *attempts_left = attempts_left.saturating_sub(1);
            self.outstanding = None;
            let is_last = *attempts_left == 0;
            return late((!is_last).into(), true, "failed to get recording position");
        };
        (self.outstanding, *attempts_left) = (None, ATTEMPTS);
        let ahead = active(position)? - image.position;
        let window = i64::from(image.term_length / 4).min(LIVE_ADD_WINDOW_MAX);
        let (Some(subscription), Some(live)) = (local.subscription, &order.live_destination) else {
            return Err(closed());
        };
        if !*is_added && ahead <= window {
            *is_added = true;
            self.destinations.add(subscription, live)?;
        } else if *is_added && ahead <= 0 && image.transports >= 2 {
            self.destinations.remove_replay(subscription)?;
            return Ok(Replicating::Merged {
                position: image.position,
            });
        }
        Ok(Replicating::Worked(1))
    }
}

/// Returns the source's recorded position, or fails if it is −1, which means not active.
fn active(position: i64) -> Result<i64, Refusal> {
    if position < 0 {
        let words = "cannot live merge without active source recording";
        return Err(failure(words));
    }
    Ok(position)
}

fn closed() -> Refusal {
    failure("replication image closed unexpectedly")
}
