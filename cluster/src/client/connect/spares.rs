//! Closes the spare sessions that a repeated connect request opens on a leader that does not
//! recognise the repetition: a Java leader, an older one, or the successor of the first one asked.

use std::collections::VecDeque;

use taranis_runtime::sbe::Message as _;
use taranis_transport::client::ExclusivePublication;

use crate::consensus::codecs::{EgressMessage, EventCode, ingress::SessionCloseRequest};

/// The other sessions of a connect request that was sent more than once.
#[derive(Debug)]
pub(crate) struct Spares {
    correlation_id: i64,
    session_ids: Vec<i64>,
    unsent: VecDeque<Vec<u8>>,
}

impl Spares {
    pub(super) const fn of_request(correlation_id: i64) -> Self {
        Self {
            correlation_id,
            session_ids: Vec::new(),
            unsent: VecDeque::new(),
        }
    }

    /// Inspects an egress message of the session `own_id`. Returns whether it concerns only the
    /// repetitions, so that the session must skip it.
    pub(crate) fn on_message(&mut self, message: &[u8], own_id: i64) -> bool {
        match EgressMessage::decode(message) {
            Ok(EgressMessage::SessionEvent(event))
                if event.correlation_id == self.correlation_id && event.code == EventCode::Ok =>
            {
                if event.cluster_session_id != own_id {
                    self.session_ids.push(event.cluster_session_id);
                    self.close(event.cluster_session_id, event.leadership_term_id);
                }
                true
            }
            Ok(EgressMessage::NewLeaderEvent(event))
                if self.session_ids.contains(&event.cluster_session_id) =>
            {
                self.close(event.cluster_session_id, event.leadership_term_id);
                true
            }
            // A leader that has inherited the session closes it only for the owner of its token.
            Ok(EgressMessage::ResumeToken(token))
                if self.session_ids.contains(&token.cluster_session_id) =>
            {
                self.unsent.extend(token.token.map(|_| token.to_vec()));
                true
            }
            _ => false,
        }
    }

    /// Offers the queued messages. Those that are refused stay queued.
    pub(crate) fn send(&mut self, ingress: &mut ExclusivePublication) {
        while self
            .unsent
            .front()
            .is_some_and(|message| ingress.offer(message).is_ok())
        {
            self.unsent.pop_front();
        }
    }

    fn close(&mut self, cluster_session_id: i64, leadership_term_id: i64) {
        let request = SessionCloseRequest {
            leadership_term_id,
            cluster_session_id,
        };
        self.unsent.push_back(request.to_vec());
    }
}
