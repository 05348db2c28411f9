//! Sends and receives messages between members on the consensus streams (08 §1.8, 09 §5.4, §5.5).

mod duplicates;
pub(super) mod identity_filter;
pub(super) mod inbox;
pub(super) mod link;
pub(super) mod messages;
pub(super) mod origins;
mod renewal;
pub(super) mod states;
mod tail_probe;

use std::collections::VecDeque;

use taranis_runtime::sbe::Message;
use taranis_transport::{
    client::{
        Aeron, ExclusivePublication, ImageHandlers, Pending, Subscription,
        publication::facts::refusals,
    },
    log::Refused,
};

use super::{
    channels, context::ModuleContext, error::ModuleError, events::Event, faults::Faults,
    monitoring::notices::Notices,
};
use crate::{
    client::{PROTOCOL_VERSION, following_name},
    consensus::{
        codecs::{ConsensusMessage, backup::BackupQuery},
        identity::{Identity, Trailer},
        members::{Member, Members},
        protocol::{self, To},
        roster::{Contact, Membership, Sender},
    },
};
use duplicates::Senders;
use identity_filter::IdentityFilter;
use inbox::Inbox;
use link::Link;
use messages::{FromMember, encode, from_member, is_query, roster_event};
use tail_probe::TailProbe;

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The number of attempts to offer one message.
const OFFERS: usize = 3;
/// The maximum message length, which allows for the longest endpoint in a `CatchupPosition`.
const MESSAGE_MAX: usize = 1024;

/// The consensus streams between this member and the others.
#[derive(Debug)]
pub(crate) struct Peers {
    stream_id: i32,
    subscription: Subscription,
    peers: Vec<Peer>,
    received: VecDeque<FromMember>,
    /// The messages whose offer failed. They are retried until the election changes state.
    unsent: Vec<(To, protocol::Message)>,
    buffer: [u8; MESSAGE_MAX],
    /// The message that is being sent, followed by the trailer with the cluster identity and member
    /// id.
    framed: Vec<u8>,
    identity: IdentityFilter,
    senders: Senders,
}

#[derive(Debug)]
struct Peer {
    id: i32,
    channel: String,
    /// Whether messages to all members go to this node.
    is_member: bool,
    link: Link<ExclusivePublication>,
    tail_probe: TailProbe,
    /// The number of frames sent since the last call of `Peers::take_sent`.
    sent: usize,
}

/// The consensus streams while the subscription is being added.
#[derive(Debug)]
pub(crate) struct Connecting {
    subscription: Pending<Subscription>,
    peers: Vec<Peer>,
    stream_id: i32,
    identity: IdentityFilter,
}

impl Connecting {
    pub(crate) fn new(
        aeron: &Aeron,
        context: &ModuleContext,
        members: &Members,
    ) -> Result<Self, ModuleError> {
        let own = members
            .get(context.member_id)
            .ok_or_else(|| ModuleError::Setting {
                key: "member_id",
                value: context.member_id.to_string(),
                allowed: "the id of one of the members",
            })?;
        let channel = channels::with_endpoint_if_none(&context.consensus_channel, &own.consensus)?;
        let stream_id = context.consensus_stream_id;
        let mut peers = Vec::with_capacity(members.len());
        for other in members.others(context.member_id) {
            let channel = channels::consensus_publication(context, own, other)?;
            peers.push(Peer::new(other.id, following_name(channel)));
        }
        Ok(Self {
            subscription: aeron.async_add_subscription(
                &channel,
                stream_id,
                ImageHandlers::default(),
            )?,
            peers,
            stream_id,
            identity: IdentityFilter::new(context, members),
        })
    }

    pub(crate) fn poll(mut self) -> Result<Result<Peers, Self>, ModuleError> {
        let Some(subscription) = self.subscription.poll()? else {
            return Ok(Err(self));
        };
        Ok(Ok(Peers {
            stream_id: self.stream_id,
            subscription,
            peers: self.peers,
            received: VecDeque::with_capacity(FRAGMENT_LIMIT),
            unsent: Vec::new(),
            buffer: [0; MESSAGE_MAX],
            framed: Vec::with_capacity(2 * MESSAGE_MAX),
            identity: self.identity,
            senders: Senders::new(),
        }))
    }
}

impl Peers {
    /// Returns what this member knows about its cluster's identity.
    pub(super) const fn identity(&self) -> &IdentityFilter {
        &self.identity
    }

    /// Lends it to the component that runs the protocol of introductions.
    pub(super) const fn identity_mut(&mut self) -> &mut IdentityFilter {
        &mut self.identity
    }

    /// See [`Senders::duplicates`].
    pub(super) fn duplicate_senders(&mut self, now_ns: i64) -> Vec<[duplicates::Sender; 2]> {
        self.senders.duplicates(now_ns)
    }

    /// Sets the incarnation and the roster's stamp that each message carries from now on.
    pub(super) const fn send_as(&mut self, sender: Sender) {
        self.identity.sender = Some(sender);
    }

    /// Accepts the identity of the roster that is in force.
    pub(super) const fn on_roster(&mut self, identity: Identity) {
        self.identity.on_roster(identity);
    }

    /// Returns whether a message has arrived, or an image has come or gone.
    #[inline]
    pub(crate) fn has_work(&mut self) -> bool {
        self.subscription.has_work()
    }

    /// Returns whether a publication is being added, or a member that is there lacks a publication
    /// or a message.
    pub(super) fn is_connecting(&self, is_there: impl Fn(i32) -> bool) -> bool {
        let lacks = |id| self.unsent.iter().any(|(to, _)| *to == To::Member(id));
        self.peers.iter().any(|peer| match peer.link {
            Link::Missing(_) => is_there(peer.id),
            Link::Adding { .. } => true,
            Link::Added(_) => lacks(peer.id) && is_there(peer.id),
        })
    }

    /// Replaces the other nodes. The stream to a node stays if its endpoint does.
    pub(super) fn set_contacts<'a>(
        &mut self,
        context: &ModuleContext,
        own: &Member,
        contacts: impl Iterator<Item = &'a Contact>,
    ) -> Result<(), ModuleError> {
        let (mut old, mut result) = (std::mem::take(&mut self.peers), Ok(()));
        for Contact { member, is_member } in contacts {
            match channels::consensus_publication(context, own, member).map(following_name) {
                Ok(channel) => {
                    let is_it = |peer: &mut Peer| peer.id == member.id && peer.channel == channel;
                    let kept = old.extract_if(.., is_it).next();
                    let mut peer = kept.unwrap_or_else(|| Peer::new(member.id, channel));
                    peer.is_member = *is_member;
                    self.peers.push(peer);
                }
                Err(error) => result = Err(error.into()),
            }
        }
        result
    }

    /// Adds any missing publications to other members. Those for which `is_urgent` holds are retried
    /// sooner.
    pub(super) fn connect(
        &mut self,
        aeron: &Aeron,
        now_ns: i64,
        is_urgent: impl Fn(i32) -> bool,
        faults: &mut Faults,
        notices: &mut Notices,
    ) {
        for peer in &mut self.peers {
            let add = || aeron.async_add_exclusive_publication(&peer.channel, self.stream_id);
            if let Err(error) = peer.link.poll(now_ns, is_urgent(peer.id), add) {
                faults.report(error);
                notices.on_retry(now_ns, &format!("its stream to member {}", peer.id));
            }
        }
    }

    /// Retries the messages whose offer failed. `endpoint` is this member's catch-up endpoint,
    /// which is sent in a `CatchupPosition`.
    pub(super) fn send_again(&mut self, endpoint: &str) -> Result<(), ModuleError> {
        for at in (0..self.unsent.len()).rev() {
            let Some(&(to, message)) = self.unsent.get(at) else {
                continue;
            };
            if self.offer(to, &message, endpoint)? {
                self.unsent.remove(at);
            }
        }
        Ok(())
    }

    /// Sends a padding frame after the last message of a burst. If that message was lost, the
    /// receiver then sees a gap and requests a retransmission.
    pub(super) fn probe_tails(&mut self, now_ns: i64) {
        for peer in &mut self.peers {
            if peer.tail_probe.poll(now_ns)
                && let Link::Added(publication) = &mut peer.link
            {
                // If the padding is rejected, the driver's heartbeat reveals the loss instead.
                peer.sent += usize::from(publication.append_padding(0).is_ok());
            }
        }
    }

    /// Drops the messages that are waiting for a retry, because they are out of date.
    pub(super) fn forget_unsent(&mut self) {
        self.unsent.clear();
    }

    /// Whether the member's driver has recently confirmed that its consensus module listens.
    pub(crate) fn is_connected(&self, member: i32) -> bool {
        self.peers.iter().any(|peer| {
            peer.id == member && matches!(&peer.link, Link::Added(it) if it.is_connected())
        })
    }

    /// Returns whether all members that have been heard name the keys of sessions.
    pub(crate) fn all_name_keys(&self) -> bool {
        self.senders.all_name_keys()
    }

    /// Returns the least term length of the streams to the other nodes, or 0 if there is none.
    pub(crate) fn term_length(&self) -> i64 {
        let publications = self.peers.iter().filter_map(|peer| peer.link.get());
        let lengths = publications.map(|it| it.shape().term_length());
        lengths.min().map_or(0, i64::from)
    }

    /// Returns a number that changes whenever a member's machine refuses a datagram.
    #[inline]
    pub(super) fn refusals(&self, member: i32) -> Option<i32> {
        let peer = self.peers.iter().find(|peer| peer.id == member)?;
        peer.link.get().map(|it| refusals(it))
    }

    /// Receives messages from other members, and queues each for the election or in `inbox`.
    /// Drops those that come from another cluster, or from a node that the roster does not name.
    pub(crate) fn poll(
        &mut self,
        mut membership: Option<&mut Membership>,
        now_ns: i64,
        inbox: &mut Inbox,
        faults: &mut Faults,
    ) -> usize {
        // The place of each query in the inbox, and its session id.
        let mut queries = Vec::new();
        let own_id = self.identity.trailer().member_id;
        let count = self.subscription.poll(FRAGMENT_LIMIT, |fragment| {
            let decoded = ConsensusMessage::decode(fragment.payload);
            let introduction = match &decoded {
                Ok(ConsensusMessage::Introduction(introduction)) => Some(introduction),
                _ => None,
            };
            let is_query = decoded.as_ref().is_ok_and(is_query);
            let trailer = Trailer::of(fragment.payload);
            // A stale name can lead this member's stream to another one back to itself.
            if trailer.is_some_and(|it| it.member_id == own_id)
                && self
                    .peers
                    .iter()
                    .any(|it| it.sends_with(fragment.header.session_id))
            {
                return;
            }
            if let Ok(ConsensusMessage::NewIdentity(message)) = &decoded {
                return self.identity.on_new_identity(trailer, message);
            }
            if !is_query && !self.identity.admit(trailer, introduction, faults) {
                return;
            }
            if let Some(trailer) = trailer.filter(|_| !is_query) {
                self.senders
                    .hear(trailer, fragment.header.session_id, now_ns);
            }
            if let Some(membership) = membership.as_mut().filter(|_| !is_query) {
                match decoded
                    .as_ref()
                    .ok()
                    .and_then(|it| roster_event(it, trailer))
                {
                    Some(Ok(event)) => return inbox.push_event(Event::Roster(event)),
                    Some(Err(fault)) => return faults.report(ModuleError::BadRoster { fault }),
                    None => {}
                }
                if let Some(identity) = trailer.and_then(|it| it.identity) {
                    membership.on_cluster(identity, now_ns);
                }
                if !membership.admit(trailer.map(|it| (it.member_id, it.sender)), now_ns) {
                    return;
                }
            }
            queries.extend(is_query.then_some((inbox.len(), fragment.header.session_id)));
            let stamp = trailer.and_then(|it| it.sender?.stamp);
            match decoded {
                Ok(message) => match from_member(&message, stamp) {
                    Some(for_election) => self.received.push_back(for_election),
                    None => inbox.push(message, fragment.payload, trailer.map(|it| it.member_id)),
                },
                Err(malformed) => faults.report(ModuleError::Malformed {
                    stream: "consensus stream",
                    malformed,
                }),
            }
        });
        for (at, session_id) in queries {
            inbox.set_source(at, self.source_of(session_id).unwrap_or_default());
        }
        count
    }

    /// Returns the address from which the publication with this session id sends.
    pub(crate) fn source_of(&mut self, session_id: i32) -> Option<String> {
        let image = self.subscription.image_by_session_id(session_id)?;
        Some(image.info().source_identity().to_owned())
    }

    /// Notes that this member has won the election of `term`.
    pub(crate) fn on_won(&mut self, term: i64) {
        self.identity.on_won(term);
    }

    /// Takes the oldest queued election message.
    pub(crate) fn next(&mut self) -> Option<FromMember> {
        self.received.pop_front()
    }

    /// Returns the number of messages and probes sent since the last call.
    pub(crate) fn take_sent(&mut self) -> usize {
        let peers = self.peers.iter_mut();
        peers.map(|peer| std::mem::take(&mut peer.sent)).sum()
    }

    /// Sends a message without queueing a retry. The caller repeats it for as long as it matters.
    pub(super) fn send_message(
        &mut self,
        to: To,
        message: &impl Message,
    ) -> Result<(), ModuleError> {
        self.send_bytes(to, &message.to_vec())
    }

    /// Encodes a query for a member's newest snapshot at or before the position `up_to`.
    pub(super) fn snapshot_query(&self, correlation_id: i64, up_to: i64, own: &Member) -> Vec<u8> {
        let query = BackupQuery {
            correlation_id,
            response_stream_id: self.stream_id,
            version: PROTOCOL_VERSION,
            log_position: Some(up_to),
            response_channel: &format!("aeron:udp?endpoint={}", own.consensus),
            encoded_credentials: &[],
        };
        query.to_vec()
    }

    /// Like `send_message`, for a message that is already encoded.
    pub(super) fn send_bytes(&mut self, to: To, message: &[u8]) -> Result<(), ModuleError> {
        if self.identity.is_renewing() {
            return Ok(());
        }
        let bytes = self.identity.trailer().behind(message, &mut self.framed);
        offer_to(&mut self.peers, to, bytes).map(drop)
    }

    /// Sends an election message. `endpoint` is used only for a `CatchupPosition`. If the offer
    /// fails, the message is dropped or retried, depending on its type (09 §5.5).
    pub(crate) fn send(
        &mut self,
        to: To,
        message: &protocol::Message,
        endpoint: &str,
    ) -> Result<(), ModuleError> {
        if message.is_retried() {
            // An older message of this type would override this one if it were retried later.
            let kind = std::mem::discriminant(message);
            self.unsent.retain(|(whom, older)| {
                let is_older = std::mem::discriminant(older) == kind;
                !is_older || (to != To::All && *whom != to)
            });
            for at in 0..self.peers.len() {
                let Some(&Peer { id, .. }) = self.peers.get(at).filter(|it| it.is_meant(to)) else {
                    continue;
                };
                if !self.offer(To::Member(id), message, endpoint)? {
                    self.unsent.push((To::Member(id), *message));
                }
            }
            return Ok(());
        }
        self.offer(to, message, endpoint).map(drop)
    }

    /// Offers a message, and returns whether the publications to all recipients accepted it.
    fn offer(
        &mut self,
        to: To,
        message: &protocol::Message,
        endpoint: &str,
    ) -> Result<bool, ModuleError> {
        if self.identity.is_renewing() {
            return Ok(false);
        }
        let Some(length) = encode(message, endpoint, &mut self.buffer) else {
            return Ok(true);
        };
        let bytes = self.buffer.get(..length).unwrap_or_default();
        let bytes = self.identity.trailer().behind(bytes, &mut self.framed);
        offer_to(&mut self.peers, to, bytes)
    }
}

fn offer_to(peers: &mut [Peer], to: To, bytes: &[u8]) -> Result<bool, ModuleError> {
    let mut is_taken = true;
    for peer in peers.iter_mut().filter(|peer| peer.is_meant(to)) {
        is_taken &= peer.offer(bytes)?;
    }
    Ok(is_taken)
}

impl Peer {
    /// Returns whether the publication to this node has the given session id.
    fn sends_with(&self, session_id: i32) -> bool {
        matches!(&self.link, Link::Added(it) if it.session_id() == session_id)
    }

    fn new(id: i32, channel: String) -> Self {
        Self {
            id,
            channel,
            is_member: true,
            link: Link::new(),
            tail_probe: TailProbe::default(),
            sent: 0,
        }
    }

    fn is_meant(&self, to: To) -> bool {
        to == To::Member(self.id) || to == To::All && self.is_member
    }

    fn offer(&mut self, bytes: &[u8]) -> Result<bool, ModuleError> {
        let Link::Added(publication) = &mut self.link else {
            return Ok(false);
        };
        for _ in 0..OFFERS {
            match publication.offer(bytes) {
                Ok(_) => {
                    self.tail_probe.on_message();
                    self.sent += 1;
                    return Ok(true);
                }
                Err(Refused::NotConnected) => return Ok(false),
                Err(refused) if refused.is_temporary() => {}
                Err(cause) => {
                    return Err(ModuleError::Stream {
                        stream: "consensus stream",
                        cause,
                    });
                }
            }
        }
        Ok(false)
    }
}
