//! The ingress publications of a client that is connecting: those that it is adding, and those on
//! which it has sent its connect request.

use std::collections::VecDeque;

use taranis_transport::client::{Aeron, ExclusivePublication, Refused};

use crate::client::{
    context::ClusterContext, endpoints::Endpoints, error::ClusterError,
    pending_ingress::PendingIngress,
};

/// The member id that stands for the whole cluster, if the ingress channel reaches all members.
const ANY_MEMBER: i32 = -1;

/// The members that a connecting client is trying to reach, and those that it has asked.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    /// The first of these to connect receives a request, and the others are dropped.
    sought: Vec<Sought>,
    contacted: Vec<Contact>,
    /// The second endpoints of members that may be reachable at either.
    alternatives: Endpoints,
    /// The endpoints at which another cluster has answered, as a member id and whether it is the alternative.
    /// They are not sought until the next repetition or redirect.
    passed_over: Vec<(i32, bool)>,
    pub(super) has_credentials: bool,
}

#[derive(Debug)]
struct Sought {
    ingress: PendingIngress,
    is_alternative: bool,
}

#[derive(Debug)]
struct Contact {
    member_id: i32,
    is_alternative: bool,
    publication: ExclusivePublication,
    needs_request: bool,
    unsent: VecDeque<Vec<u8>>,
}

impl Contacts {
    /// Starts to seek all members, at both their endpoints if they have an alternative.
    pub(crate) fn new(endpoints: &Endpoints, alternatives: Endpoints) -> Self {
        let mut contacts = Self {
            alternatives,
            ..Self::default()
        };
        contacts.seek_any(endpoints);
        contacts
    }

    /// Tries to reach any member that has not been asked.
    pub(super) fn seek_any(&mut self, endpoints: &Endpoints) {
        let everyone = endpoints.is_empty().then_some(ANY_MEMBER);
        for id in endpoints.ids().chain(everyone) {
            self.add(id);
        }
    }

    /// Seeks a member too, unless it is sought or has been asked.
    fn add(&mut self, member_id: i32) {
        let mut sought = self.sought.iter();
        if self.is_contacted(member_id) || sought.any(|it| it.ingress.member_id == member_id) {
            return;
        }
        let has_two = self.alternatives.ids().any(|id| id == member_id);
        let choices = [false].into_iter().chain(has_two.then_some(true));
        let choices = choices.filter(|it| !self.passed_over.contains(&(member_id, *it)));
        self.sought.extend(choices.map(|is_alternative| Sought {
            ingress: PendingIngress::to(member_id),
            is_alternative,
        }));
    }

    /// Tries to reach only this member, unless it has been asked.
    pub(super) fn seek(&mut self, member_id: i32) {
        self.sought.clear();
        self.passed_over.clear();
        self.add(member_id);
    }

    /// Leaves the member that was reached last, because another cluster has answered.
    pub(super) fn pass_over_latest(&mut self) {
        let latest = self.contacted.pop();
        (self.passed_over).extend(latest.map(|it| (it.member_id, it.is_alternative)));
    }

    /// Makes a request due for each member that was asked and still listens, and for one other.
    pub(super) fn ask_again(&mut self, endpoints: &Endpoints) {
        self.contacted.retain(|it| it.publication.is_connected());
        self.passed_over.clear();
        for contact in &mut self.contacted {
            contact.needs_request = contact.unsent.is_empty();
        }
        self.seek_any(endpoints);
    }

    /// Adds the publications to the members that are sought.
    ///
    /// # Errors
    /// Fails if the media driver has refused the last publication that could reach the cluster.
    pub(crate) fn advance(
        &mut self,
        aeron: &Aeron,
        context: &ClusterContext,
        endpoints: &Endpoints,
    ) -> Result<(), ClusterError> {
        let usable = self.sought.iter().filter(|it| !it.ingress.is_refused());
        let mut left = usable.count() + self.contacted.len();
        for Sought {
            ingress: sought,
            is_alternative,
        } in &mut self.sought
        {
            let endpoints = if *is_alternative {
                &self.alternatives
            } else {
                endpoints
            };
            sought.has_credentials = self.has_credentials;
            match sought.advance(aeron, context, endpoints) {
                Err(error) if sought.is_refused() && left > 1 => {
                    left -= 1;
                    let member = sought.member_id;
                    tracing::warn!(member, "the ingress publication was refused: {error}");
                }
                advanced => advanced?,
            }
        }
        if let Some(reached) = self.sought.iter_mut().find(|it| it.ingress.is_connected())
            && let Some(publication) = reached.ingress.take()
        {
            self.contacted.push(Contact {
                member_id: reached.ingress.member_id,
                is_alternative: reached.is_alternative,
                publication,
                needs_request: true,
                unsent: VecDeque::new(),
            });
            self.sought.clear();
        }
        Ok(())
    }

    pub(super) fn needs_request(&self) -> bool {
        self.contacted.iter().any(|it| it.needs_request)
    }

    /// Queues the request for one member that needs it.
    pub(super) fn queue_request(&mut self, request: Vec<u8>) {
        if let Some(contact) = self.contacted.iter_mut().find(|it| it.needs_request) {
            contact.needs_request = false;
            contact.unsent.push_back(request);
        }
    }

    /// Queues the response to a challenge, which does not name its sender. Only the sender uses it.
    pub(super) fn queue_for_all(&mut self, message: &[u8]) {
        for contact in &mut self.contacted {
            contact.unsent.push_back(message.to_vec());
        }
    }

    /// Offers the queued messages.
    ///
    /// # Errors
    /// Fails if a message is too long. Any other refusal leaves the message queued.
    pub(crate) fn send(&mut self) -> Result<(), Refused> {
        for contact in &mut self.contacted {
            while let Some(message) = contact.unsent.front() {
                match contact.publication.offer(message) {
                    Ok(_) => drop(contact.unsent.pop_front()),
                    Err(refused @ Refused::MessageTooLong { .. }) => return Err(refused),
                    Err(_) => break,
                }
            }
        }
        Ok(())
    }

    /// Closes the publications on which requests were sent.
    pub(super) fn close_contacted(&mut self) {
        self.contacted.clear();
    }

    /// Takes the publication to the leader that has opened the session. If that leader was never
    /// asked, it has inherited the session and announces itself next, so any publication will do.
    pub(crate) fn take(&mut self, leader_member_id: i32) -> Option<ExclusivePublication> {
        let mut contacted = self.contacted.iter();
        let at = contacted.position(|it| it.member_id == leader_member_id);
        let at = at.or_else(|| self.contacted.len().checked_sub(1))?;
        let taken = self.contacted.swap_remove(at);
        *self = Self::default();
        Some(taken.publication)
    }

    pub(super) fn has_contacted(&self) -> bool {
        !self.contacted.is_empty()
    }

    /// Returns whether no member can be asked before the media driver has added a publication.
    pub(super) fn awaits_driver(&self) -> bool {
        let mut sought = self.sought.iter();
        !self.has_contacted() && sought.len() > 0 && sought.all(|it| it.ingress.is_adding())
    }

    pub(super) fn has_refusal(&self) -> bool {
        self.sought.iter().any(|it| it.ingress.is_refused())
    }

    fn is_contacted(&self, member_id: i32) -> bool {
        self.contacted.iter().any(|it| it.member_id == member_id)
    }
}
