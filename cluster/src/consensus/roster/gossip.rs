//! Decides whom a node sends its roster to, and whom it asks for one (09 §19.4 K 3 and K 10).

use std::collections::VecDeque;

use super::{
    MEMBERS_MAX, RosterVersion,
    membership::{Action, Options},
    plan::Facts,
    view::{Role, View},
};
use crate::consensus::members::Member;

/// A node to which this one has a consensus stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Contact {
    pub(crate) member: Member,
    /// Whether it gets the election's messages, rather than only `Hello` and `Roster`.
    pub(crate) is_member: bool,
}

#[derive(Debug)]
struct Link {
    contact: Contact,
    /// The time at which a node outside the roster is forgotten.
    expires_ns: Option<i64>,
    /// Whether it has asked for the roster with a `Hello`, or has just been removed from it.
    is_owed: bool,
    /// The stamp of the roster that was last sent, whether it was settled, and the time.
    sent: Option<(RosterVersion, bool, i64)>,
}

/// The nodes with which this one exchanges rosters.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    links: Vec<Link>,
    has_changed: bool,
    hello_ns: Option<i64>,
}

impl Gossip {
    pub(super) fn contacts(&self) -> impl Iterator<Item = &Contact> {
        self.links.iter().map(|link| &link.contact)
    }

    /// Replaces the permanent contacts. Those that go stay as guests until `expires_ns`, so that a
    /// removed member learns of its removal.
    pub(super) fn set_contacts(&mut self, contacts: Vec<Contact>, expires_ns: i64) {
        let is_kept = |link: &Link| contacts.iter().any(|it| it.member.id == link.id());
        self.links
            .retain(|link| !is_kept(link) && (link.contact.is_member || link.expires_ns.is_some()));
        for link in &mut self.links {
            (link.contact.is_member, link.is_owed) = (false, true);
            link.expires_ns.get_or_insert(expires_ns);
        }
        self.links
            .extend(contacts.into_iter().map(|it| Link::new(it, None)));
        self.has_changed = true;
    }

    /// Notes a `Hello`, whose sender is a guest until `expires_ns` unless it is a contact already.
    pub(super) fn on_hello(&mut self, member: &Member, is_owed: bool, expires_ns: i64) {
        let guests = self.links.iter().filter(|it| it.expires_ns.is_some());
        let has_room = guests.count() < MEMBERS_MAX;
        let contact = Contact {
            member: member.clone(),
            is_member: false,
        };
        match self.links.iter_mut().find(|link| link.id() == member.id) {
            Some(link) => {
                link.is_owed |= is_owed;
                if link.expires_ns.is_some() {
                    self.has_changed |= link.contact != contact;
                    (link.contact, link.expires_ns) = (contact, Some(expires_ns));
                }
            }
            None if is_owed && has_room => {
                self.links.push(Link::new(contact, Some(expires_ns)));
                self.has_changed = true;
            }
            None => {}
        }
    }

    /// Forgets the guests that have fallen silent, and reports any change of the contacts.
    pub(super) fn expire(&mut self, now_ns: i64, out: &mut VecDeque<Action>) {
        let before = self.links.len();
        self.links
            .retain(|link| link.expires_ns.is_none_or(|at_ns| now_ns < at_ns));
        if std::mem::take(&mut self.has_changed) || self.links.len() < before {
            out.push_back(Action::Connect);
        }
    }

    /// Sends a `Hello` to the permanent contacts while this node knows no leader.
    pub(super) fn greet(&mut self, view: &View, options: &Options, out: &mut VecDeque<Action>) {
        let due_ns = |at_ns: i64| at_ns + options.status_interval_ns;
        if view.role != Role::Seeking || self.hello_ns.is_some_and(|ns| due_ns(ns) > view.now_ns) {
            return;
        }
        self.hello_ns = Some(view.now_ns);
        let permanent = self.links.iter().filter(|link| link.expires_ns.is_none());
        out.extend(permanent.map(|link| Action::SendHello {
            to: link.id(),
            committed: view.committed,
        }));
    }

    /// Sends the roster to the nodes that need it.
    pub(super) fn spread(
        &mut self,
        facts: Facts<'_>,
        is_settled: bool,
        out: &mut VecDeque<Action>,
    ) {
        let Facts {
            roster,
            view,
            trailers,
            options,
        } = facts;
        let silent_ns = view.now_ns - options.timeout_ns;
        for link in &mut self.links {
            let id = link.id();
            let is_new = link.sent.is_none_or(|(stamp, was_settled, _)| {
                stamp != roster.stamp || is_settled && !was_settled && !link.contact.is_member
            });
            let sent_ns = link.sent.map(|(.., at_ns)| at_ns);
            let lags = trailers
                .sender(id)
                .and_then(|it| it.stamp)
                .is_none_or(|stamp| stamp < roster.stamp);
            let needs_it = match view.role {
                _ if !link.contact.is_member => is_new,
                // Followers do not hear each other, so they answer only what they have just heard.
                Role::Following => lags && !trailers.is_silent(id, sent_ns.unwrap_or(silent_ns)),
                Role::Elected(_) => lags,
                // A silent member may have lost its files, and with them the others' addresses.
                Role::Seeking | Role::Leading(_) => lags || trailers.is_silent(id, silent_ns),
            };
            let is_due =
                is_new || sent_ns.is_none_or(|ns| ns <= view.now_ns - options.status_interval_ns);
            if (needs_it || link.is_owed) && is_due {
                (link.is_owed, link.sent) = (false, Some((roster.stamp, is_settled, view.now_ns)));
                out.push_back(Action::SendRoster { to: id, is_settled });
            }
        }
    }
}

impl Link {
    const fn new(contact: Contact, expires_ns: Option<i64>) -> Self {
        Self {
            contact,
            expires_ns,
            is_owed: false,
            sent: None,
        }
    }

    const fn id(&self) -> i32 {
        self.contact.member.id
    }
}
