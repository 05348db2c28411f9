//! The dispatcher of a receive endpoint. It tracks the subscribed streams and the state of each
//! session, and decides what to do with data and SETUP frames (spec 03 §4.2). It does no I/O.

use std::collections::{BTreeMap, BTreeSet};

/// The subscribed streams and session states of one receive endpoint, shared by all its
/// destinations.
#[derive(Debug, Default)]
pub(super) struct Dispatcher {
    streams: BTreeMap<i32, Interest>,
}

#[derive(Debug, Default)]
struct Interest {
    all_sessions: bool,
    sessions: BTreeSet<i32>,
    states: BTreeMap<i32, State>,
}

/// The state of a session. Sessions without a subscription have no state, because remote senders
/// choose session ids and could otherwise exhaust memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// The receiver has requested a SETUP.
    PendingSetup,
    /// The conductor is creating the image.
    InitInProgress,
    /// The session has the image with this correlation id.
    Active(i64),
    /// The session's image was removed without an end of stream. Its frames are dropped until the
    /// conductor ends the cool-down.
    CoolDown,
}

/// The action to take for a data datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnData {
    Drop,
    Insert(i64),
    ElicitSetup,
}

/// The action to take for a SETUP frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnSetup {
    Drop,
    /// The session already has the image with this correlation id, which must record that its
    /// sender is still alive.
    Refresh(i64),
    Create,
    /// The stream has reached its session limit.
    OverLimit,
}

impl Dispatcher {
    /// Dispatches a data, padding or heartbeat datagram. `is_end` is whether its first frame has
    /// the end-of-stream flag.
    pub(super) fn on_data(&mut self, stream_id: i32, session_id: i32, is_end: bool) -> OnData {
        let Some(interest) = self.streams.get_mut(&stream_id) else {
            return OnData::Drop;
        };
        match interest.states.get(&session_id) {
            Some(State::Active(image)) => OnData::Insert(*image),
            Some(_) => OnData::Drop,
            // Request no SETUP for a stream that has already ended, or it would get a new image.
            None if is_end => OnData::Drop,
            None if interest.wants(session_id) => {
                interest.states.insert(session_id, State::PendingSetup);
                OnData::ElicitSetup
            }
            None => OnData::Drop,
        }
    }

    /// Dispatches a SETUP frame. `limit` is the maximum number of images per stream, including
    /// those being created.
    pub(super) fn on_setup(&mut self, stream_id: i32, session_id: i32, limit: usize) -> OnSetup {
        let Some(interest) = self.streams.get_mut(&stream_id) else {
            return OnSetup::Drop;
        };
        match interest.states.get(&session_id) {
            Some(State::Active(image)) => OnSetup::Refresh(*image),
            Some(State::InitInProgress | State::CoolDown) => OnSetup::Drop,
            None if !interest.wants(session_id) => OnSetup::Drop,
            Some(State::PendingSetup) | None if interest.is_full(limit) => OnSetup::OverLimit,
            Some(State::PendingSetup) | None => {
                interest.states.insert(session_id, State::InitInProgress);
                OnSetup::Create
            }
        }
    }

    /// Returns the correlation id of a session's image, if it has one.
    pub(super) fn image(&self, stream_id: i32, session_id: i32) -> Option<i64> {
        match self.streams.get(&stream_id)?.states.get(&session_id)? {
            State::Active(image) => Some(*image),
            State::PendingSetup | State::InitInProgress | State::CoolDown => None,
        }
    }

    /// Subscribes to one session of a stream, or to all sessions if `session_id` is `None`.
    pub(super) fn add(&mut self, stream_id: i32, session_id: Option<i32>) {
        let interest = self.streams.entry(stream_id).or_default();
        match session_id {
            None => interest.all_sessions = true,
            Some(session_id) => {
                interest.sessions.insert(session_id);
            }
        }
    }

    /// Reverses `add`, and forgets the sessions that are no longer subscribed.
    pub(super) fn remove(&mut self, stream_id: i32, session_id: Option<i32>) {
        let Some(interest) = self.streams.get_mut(&stream_id) else {
            return;
        };
        match session_id {
            None => {
                interest.all_sessions = false;
                let sessions = &interest.sessions;
                interest
                    .states
                    .retain(|session_id, _| sessions.contains(session_id));
            }
            Some(session_id) => {
                interest.sessions.remove(&session_id);
                if !interest.all_sessions {
                    interest.states.remove(&session_id);
                }
            }
        }
        if !interest.all_sessions && interest.sessions.is_empty() {
            self.streams.remove(&stream_id);
        }
    }

    /// Records that a session's image has been created.
    pub(super) fn add_image(&mut self, stream_id: i32, session_id: i32, image: i64) {
        if let Some(interest) = self.streams.get_mut(&stream_id) {
            interest.states.insert(session_id, State::Active(image));
        }
    }

    /// Removes a session's image, unless another image has replaced it.
    pub(super) fn remove_image(
        &mut self,
        stream_id: i32,
        session_id: i32,
        image: i64,
        is_end: bool,
    ) {
        let Some(interest) = self.streams.get_mut(&stream_id) else {
            return;
        };
        if interest.states.get(&session_id) != Some(&State::Active(image)) {
            return;
        }
        if is_end {
            interest.states.remove(&session_id);
        } else {
            interest.states.insert(session_id, State::CoolDown);
        }
    }

    /// Forgets a session if it is in `state`, so that it can be set up again. That is needed when a
    /// requested SETUP did not arrive, when a SETUP produced no image, and when a cool-down ends.
    pub(super) fn forget(&mut self, stream_id: i32, session_id: i32, state: State) {
        if let Some(interest) = self.streams.get_mut(&stream_id)
            && interest.states.get(&session_id) == Some(&state)
        {
            interest.states.remove(&session_id);
        }
    }

    /// Returns the stream id and session id of each subscribed session that has no image yet.
    pub(super) fn awaited(&self) -> impl Iterator<Item = (i32, i32)> {
        self.streams.iter().flat_map(|(stream_id, interest)| {
            let is_awaited =
                |id: &&i32| matches!(interest.states.get(id), None | Some(State::PendingSetup));
            let awaited = interest.sessions.iter().filter(is_awaited);
            awaited.map(|session_id| (*stream_id, *session_id))
        })
    }

    /// Returns whether any stream is subscribed.
    pub(super) fn has_interest(&self) -> bool {
        !self.streams.is_empty()
    }
}

impl Interest {
    fn is_full(&self, limit: usize) -> bool {
        let has_image = |state: &&State| matches!(state, State::Active(_) | State::InitInProgress);
        // The images are counted only if there are enough sessions to reach the limit.
        self.states.len() >= limit && self.states.values().filter(has_image).count() >= limit
    }

    fn wants(&self, session_id: i32) -> bool {
        self.all_sessions || self.sessions.contains(&session_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_elicits_one_setup_which_makes_one_image() {
        let mut dispatcher = Dispatcher::default();
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::Drop);
        dispatcher.add(7, None);
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::ElicitSetup);
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::Drop);
        assert_eq!(dispatcher.on_setup(7, 1, 10), OnSetup::Create);
        assert_eq!(dispatcher.on_setup(7, 1, 10), OnSetup::Drop);
        dispatcher.add_image(7, 1, 42);
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::Insert(42));
        assert_eq!(dispatcher.on_setup(7, 1, 10), OnSetup::Refresh(42));
    }

    /// Heartbeats of a finished stream never create a new image, and a lost stream cools down
    /// (03 §4.2).
    #[test]
    fn a_finished_stream_does_not_start_again_and_a_lost_one_cools_down() {
        let mut dispatcher = Dispatcher::default();
        dispatcher.add(7, None);
        assert_eq!(dispatcher.on_data(7, 1, true), OnData::Drop);
        dispatcher.add_image(7, 1, 42);
        dispatcher.remove_image(7, 1, 41, false);
        assert_eq!(
            dispatcher.on_data(7, 1, false),
            OnData::Insert(42),
            "another image's removal"
        );
        dispatcher.remove_image(7, 1, 42, false);
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::Drop);
        dispatcher.forget(7, 1, State::CoolDown);
        assert_eq!(dispatcher.on_data(7, 1, false), OnData::ElicitSetup);
    }

    #[test]
    fn an_ignored_session_elicits_a_setup_once_it_is_subscribed_to() {
        let mut dispatcher = Dispatcher::default();
        dispatcher.add(7, Some(1));
        assert_eq!(dispatcher.on_data(7, 2, false), OnData::Drop);
        dispatcher.add(7, Some(2));
        assert_eq!(dispatcher.on_data(7, 2, false), OnData::ElicitSetup);
        dispatcher.remove(7, Some(1));
        dispatcher.remove(7, Some(2));
        assert!(!dispatcher.has_interest());
    }

    /// Images that are being created count towards the session limit, and existing images are not
    /// affected by it (03 §4.2).
    #[test]
    fn the_images_of_a_stream_are_bounded_by_the_session_limit() {
        let mut dispatcher = Dispatcher::default();
        dispatcher.add(7, None);
        assert_eq!(dispatcher.on_setup(7, 1, 2), OnSetup::Create);
        assert_eq!(dispatcher.on_setup(7, 2, 2), OnSetup::Create);
        assert_eq!(dispatcher.on_data(7, 3, false), OnData::ElicitSetup);
        assert_eq!(dispatcher.on_setup(7, 3, 2), OnSetup::OverLimit);
        dispatcher.add_image(7, 1, 42);
        assert_eq!(dispatcher.on_setup(7, 1, 2), OnSetup::Refresh(42));
        dispatcher.forget(7, 2, State::InitInProgress);
        assert_eq!(dispatcher.on_setup(7, 3, 2), OnSetup::Create);
    }

    /// Remote senders choose session ids, so unsubscribed sessions must not use memory.
    #[test]
    fn unwanted_sessions_are_not_remembered() {
        let mut dispatcher = Dispatcher::default();
        dispatcher.add(7, Some(1));
        for session_id in 100..200 {
            assert_eq!(dispatcher.on_data(7, session_id, false), OnData::Drop);
            assert_eq!(dispatcher.on_setup(7, session_id, 10), OnSetup::Drop);
        }
        assert!(dispatcher.streams[&7].states.is_empty());
    }
}
