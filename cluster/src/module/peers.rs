//! Sends and receives messages between members on the consensus streams (08 §1.8, 09 §5.4, §5.5).

use std::collections::VecDeque;

use taranis_runtime::sbe::{Decode as _, Message};
use taranis_transport::{
    client::{Aeron, ExclusivePublication, ImageHandlers, Pending, Subscription},
    log::Refused,
};

use super::{
    channels, context::ModuleContext, error::ModuleError, introductions::Introductions,
    notices::Notices, retry::Retry, snapshot_install::SnapshotMessage, tail_probe::TailProbe,
    termination::TerminationMessage,
};
use crate::{
    codecs::{ConsensusMessage, consensus, digest::ServiceDigest, transfer::GetReady},
    election::{self, Packet, To},
    members::Members,
};

/// The maximum number of fragments read in one poll.
const FRAGMENT_LIMIT: usize = 10;
/// The number of attempts to offer one message.
const OFFERS: usize = 3;
/// The maximum number of queued service digests: the hashes by which members compare their
/// services' output and state.
const DIGESTS_MAX: usize = 1_024;
/// The maximum message length, which allows for the longest endpoint in a `CatchupPosition`.
const MESSAGE_MAX: usize = 1024;

/// An election message received from another member.
#[derive(Clone, Debug)]
pub(super) struct FromMember {
    pub(super) packet: Packet,
    /// The endpoint on which a member that requests a catch-up listens.
    pub(super) catchup_endpoint: Option<String>,
}

/// The consensus streams between this member and the others.
#[derive(Debug)]
pub(super) struct Peers {
    stream_id: i32,
    subscription: Subscription,
    peers: Vec<Peer>,
    received: VecDeque<FromMember>,
    endings: VecDeque<TerminationMessage>,
    about_snapshots: VecDeque<SnapshotMessage>,
    /// The service digests received from other members.
    digests: VecDeque<ServiceDigest>,
    get_ready: Option<GetReady>,
    /// The messages whose offer failed. They are retried until the election changes state.
    unsent: Vec<(To, election::Message)>,
    buffer: [u8; MESSAGE_MAX],
    /// The message that is being sent, followed by the trailer with the cluster identity and member
    /// id.
    framed: Vec<u8>,
    pub(super) introductions: Introductions,
}

#[derive(Debug)]
struct Peer {
    id: i32,
    channel: String,
    link: Link,
    tail_probe: TailProbe,
}

#[derive(Debug)]
enum Link {
    /// The publication has yet to be added.
    None(Retry),
    Adding {
        since_ns: i64,
        pending: Pending<ExclusivePublication>,
    },
    There(Box<ExclusivePublication>),
}

/// The consensus streams while the subscription is being added.
#[derive(Debug)]
pub(super) struct Connecting {
    subscription: Pending<Subscription>,
    peers: Vec<Peer>,
    stream_id: i32,
    introductions: Introductions,
}

impl Connecting {
    pub(super) fn new(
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
        let channel = channels::consensus_subscription(&context.consensus_channel, own)?;
        let stream_id = context.consensus_stream_id;
        let mut peers = Vec::with_capacity(members.len());
        for other in members.others(context.member_id) {
            peers.push(Peer {
                id: other.id,
                channel: channels::consensus_publication(context, own, other)?,
                link: Link::None(Retry::AT_ONCE),
                tail_probe: TailProbe::default(),
            });
        }
        Ok(Self {
            subscription: aeron.async_add_subscription(
                &channel,
                stream_id,
                ImageHandlers::default(),
            )?,
            peers,
            stream_id,
            introductions: Introductions::new(context, members),
        })
    }

    pub(super) fn poll(mut self) -> Result<Result<Peers, Self>, ModuleError> {
        let Some(subscription) = self.subscription.poll()? else {
            return Ok(Err(self));
        };
        Ok(Ok(Peers {
            stream_id: self.stream_id,
            subscription,
            peers: self.peers,
            received: VecDeque::with_capacity(FRAGMENT_LIMIT),
            endings: VecDeque::new(),
            about_snapshots: VecDeque::new(),
            digests: VecDeque::new(),
            get_ready: None,
            unsent: Vec::new(),
            buffer: [0; MESSAGE_MAX],
            framed: Vec::with_capacity(2 * MESSAGE_MAX),
            introductions: self.introductions,
        }))
    }
}

impl Peers {
    /// Adds any missing publications to other members.
    pub(super) fn connect(
        &mut self,
        aeron: &Aeron,
        now_ns: i64,
        is_there: impl Fn(i32) -> bool,
        report: &mut Vec<ModuleError>,
        notices: &mut Notices,
    ) {
        for peer in &mut self.peers {
            let is_there = is_there(peer.id);
            if let Err(error) = peer.connect((aeron, self.stream_id), now_ns, is_there) {
                report.push(error);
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
                && let Link::There(publication) = &mut peer.link
            {
                // If the padding is rejected, the driver's heartbeat reveals the loss instead.
                let _ = publication.append_padding(0);
            }
        }
    }

    /// Drops the messages that are waiting for a retry, because they are out of date.
    pub(super) fn forget_unsent(&mut self) {
        self.unsent.clear();
    }

    /// Whether the member's driver has recently confirmed that its consensus module listens.
    pub(super) fn is_connected(&self, member: i32) -> bool {
        self.peers.iter().any(|peer| {
            peer.id == member && matches!(&peer.link, Link::There(it) if it.is_connected())
        })
    }

    /// Receives messages from other members, and queues each by its kind. Drops those that come
    /// from another cluster.
    pub(super) fn poll(&mut self, report: &mut Vec<ModuleError>) -> usize {
        let Self {
            subscription,
            received,
            endings,
            about_snapshots,
            digests,
            get_ready,
            introductions,
            ..
        } = self;
        subscription.poll(FRAGMENT_LIMIT, |message| {
            let decoded = ConsensusMessage::decode(message.payload);
            let is_query = decoded.as_ref().is_ok_and(is_query);
            if !is_query && !introductions.admit(message.payload, report) {
                return;
            }
            match decoded {
                Ok(ConsensusMessage::TerminationPosition(wanted)) => {
                    endings.push_back(TerminationMessage::Wanted(wanted));
                }
                Ok(ConsensusMessage::TerminationAck(ack)) => {
                    endings.push_back(TerminationMessage::Reached(ack));
                }
                Ok(ConsensusMessage::BackupQuery(query)) => {
                    about_snapshots.push_back(SnapshotMessage::Asked(query.into()));
                }
                Ok(ConsensusMessage::HeartbeatRequest(request)) => {
                    about_snapshots.push_back(SnapshotMessage::Asked(request.into()));
                }
                Ok(ConsensusMessage::StandbySnapshot(taken)) => {
                    about_snapshots.push_back(SnapshotMessage::Asked(taken.into()));
                }
                Ok(ConsensusMessage::ChallengeResponse(response)) => {
                    about_snapshots.push_back(SnapshotMessage::proved(&response));
                }
                Ok(ConsensusMessage::BackupResponse(response)) => {
                    about_snapshots.push_back(SnapshotMessage::told(&response));
                }
                Ok(ConsensusMessage::Unknown(_)) => match ServiceDigest::decode(message.payload) {
                    Ok(digest) => digests.extend((digests.len() < DIGESTS_MAX).then_some(digest)),
                    Err(_) => *get_ready = GetReady::decode(message.payload).ok().or(*get_ready),
                },
                Ok(message) => received.extend(from_member(&message)),
                Err(malformed) => report.push(ModuleError::Malformed {
                    stream: "consensus stream",
                    malformed,
                }),
            }
        })
    }

    /// Takes the oldest queued election message.
    pub(super) fn next(&mut self) -> Option<FromMember> {
        self.received.pop_front()
    }

    /// Takes the oldest queued termination message.
    pub(super) fn next_ending(&mut self) -> Option<TerminationMessage> {
        self.endings.pop_front()
    }

    /// Takes the oldest queued service digest from another member.
    pub(super) fn next_digest(&mut self) -> Option<ServiceDigest> {
        self.digests.pop_front()
    }

    /// Takes the leader's notice that this member is to succeed it in a leadership transfer.
    pub(super) fn take_get_ready(&mut self) -> Option<GetReady> {
        self.get_ready.take()
    }

    /// Takes the oldest queued request or response about snapshots.
    pub(super) fn next_snapshot_message(&mut self) -> Option<SnapshotMessage> {
        self.about_snapshots.pop_front()
    }

    /// Sends a message without queueing a retry. The caller repeats it for as long as it matters.
    pub(super) fn send_message(
        &mut self,
        to: To,
        message: &impl Message,
    ) -> Result<(), ModuleError> {
        self.send_bytes(to, &message.to_vec())
    }

    /// Like `send_message`, for a message that is already encoded.
    pub(super) fn send_bytes(&mut self, to: To, message: &[u8]) -> Result<(), ModuleError> {
        let bytes = self
            .introductions
            .trailer()
            .behind(message, &mut self.framed);
        for peer in &mut self.peers {
            if to == To::All || to == To::Member(peer.id) {
                peer.offer(bytes)?;
            }
        }
        Ok(())
    }

    /// Sends an election message. `endpoint` is used only for a `CatchupPosition`. If the offer
    /// fails, the message is dropped or retried, depending on its type (09 §5.5).
    pub(super) fn send(
        &mut self,
        to: To,
        message: &election::Message,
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
                let Some(id) = self.peers.get(at).map(|peer| peer.id) else {
                    continue;
                };
                let is_meant = to == To::All || to == To::Member(id);
                if is_meant && !self.offer(To::Member(id), message, endpoint)? {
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
        message: &election::Message,
        endpoint: &str,
    ) -> Result<bool, ModuleError> {
        let Some(length) = encode(message, endpoint, &mut self.buffer) else {
            return Ok(true);
        };
        let bytes = self.buffer.get(..length).unwrap_or_default();
        let bytes = self.introductions.trailer().behind(bytes, &mut self.framed);
        let mut is_taken = true;
        for peer in &mut self.peers {
            if to == To::All || to == To::Member(peer.id) {
                is_taken &= peer.offer(bytes)?;
            }
        }
        Ok(is_taken)
    }
}

impl Peer {
    fn connect(
        &mut self,
        (aeron, stream_id): (&Aeron, i32),
        now_ns: i64,
        is_there: bool,
    ) -> Result<(), ModuleError> {
        match &mut self.link {
            Link::None(retry) if retry.is_due(now_ns, is_there) => {
                *retry = Retry::after(now_ns, now_ns);
                let pending = aeron.async_add_exclusive_publication(&self.channel, stream_id)?;
                self.link = Link::Adding {
                    since_ns: now_ns,
                    pending,
                };
            }
            Link::Adding { since_ns, pending } => match pending.poll() {
                Ok(Some(publication)) => self.link = Link::There(Box::new(publication)),
                Ok(None) => {}
                Err(error) => {
                    self.link = Link::None(Retry::after(*since_ns, now_ns));
                    return Err(error.into());
                }
            },
            Link::None(_) | Link::There(_) => {}
        }
        Ok(())
    }

    fn offer(&mut self, bytes: &[u8]) -> Result<bool, ModuleError> {
        let Link::There(publication) = &mut self.link else {
            return Ok(false);
        };
        for _ in 0..OFFERS {
            match publication.offer(bytes) {
                Ok(_) => {
                    self.tail_probe.on_message();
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

/// Encodes the message and returns its length, or `None` if the endpoint is too long to fit. In
/// that case the member asks again after its timeout.
fn encode(message: &election::Message, endpoint: &str, out: &mut [u8]) -> Option<usize> {
    use election::Message as M;
    match message {
        M::CanvassPosition(m) => consensus::CanvassPosition {
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            leadership_term_id: m.leadership_term_id,
            follower_member_id: m.follower_member_id,
            protocol_version: m.protocol_version,
        }
        .encode(out),
        M::RequestVote(m) => consensus::RequestVote::from(m).encode(out),
        M::Vote(m) => consensus::Vote::from(m).encode(out),
        M::NewLeadershipTerm(m) => encode_term(m).encode(out),
        M::AppendPosition(m) => consensus::AppendPosition::from(m).encode(out),
        M::CommitPosition(m) => consensus::CommitPosition {
            leadership_term_id: m.leadership_term_id,
            log_position: m.log_position,
            leader_member_id: m.leader_member_id,
        }
        .encode(out),
        M::CatchupPosition(m) => consensus::CatchupPosition {
            leadership_term_id: m.leadership_term_id,
            log_position: m.log_position,
            follower_member_id: m.follower_member_id,
            catchup_endpoint: endpoint,
        }
        .encode(out),
        M::StopCatchup(m) => consensus::StopCatchup {
            leadership_term_id: m.leadership_term_id,
            follower_member_id: m.follower_member_id,
        }
        .encode(out),
    }
    .ok()
}

const fn encode_term(m: &election::NewLeadershipTerm) -> consensus::NewLeadershipTerm {
    consensus::NewLeadershipTerm {
        log_leadership_term_id: m.log_leadership_term_id,
        next_leadership_term_id: m.next_leadership_term_id,
        next_term_base_log_position: m.next_term_base_log_position,
        next_log_position: m.next_log_position,
        leadership_term_id: m.leadership_term_id,
        term_base_log_position: m.term_base_log_position,
        log_position: m.log_position,
        leader_recording_id: m.leader_recording_id,
        timestamp: m.timestamp,
        leader_member_id: m.leader_member_id,
        log_session_id: m.log_session_id,
        app_version: m.app_version,
        is_startup: m.is_startup,
        commit_position: m.commit_position,
    }
}

/// Whether this is a message that backup and standby nodes send. Such a message has no cluster
/// identity trailer, but may end with credentials that look like one.
const fn is_query(message: &ConsensusMessage<'_>) -> bool {
    matches!(
        message,
        ConsensusMessage::BackupQuery(_)
            | ConsensusMessage::HeartbeatRequest(_)
            | ConsensusMessage::StandbySnapshot(_)
            | ConsensusMessage::ChallengeResponse(_)
    )
}

/// Converts a message for the election. Returns `None` for other messages, such as those of backup
/// and standby nodes.
fn from_member(message: &ConsensusMessage<'_>) -> Option<FromMember> {
    use election as e;
    let mut catchup_endpoint = None;
    let packet = match message {
        ConsensusMessage::CanvassPosition(m) => Packet::CanvassPosition(e::CanvassPosition {
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            leadership_term_id: m.leadership_term_id,
            follower_member_id: m.follower_member_id,
            protocol_version: m.protocol_version,
        }),
        ConsensusMessage::RequestVote(m) => Packet::RequestVote(e::RequestVote {
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            candidate_term_id: m.candidate_term_id.get(),
            candidate_member_id: m.candidate_member_id,
            protocol_version: m.protocol_version,
        }),
        ConsensusMessage::Vote(m) => Packet::Vote(e::Vote {
            candidate_term_id: m.candidate_term_id.get(),
            log_leadership_term_id: m.log_leadership_term_id,
            log_position: m.log_position,
            candidate_member_id: m.candidate_member_id,
            follower_member_id: m.follower_member_id,
            vote: m.vote,
        }),
        ConsensusMessage::NewLeadershipTerm(m) => Packet::NewLeadershipTerm(decode_term(m)),
        ConsensusMessage::AppendPosition(m) => Packet::AppendPosition(e::AppendPosition {
            leadership_term_id: m.leadership_term_id.get(),
            log_position: m.log_position.get(),
            follower_member_id: m.follower_member_id,
            flags: if m.flags == u8::MAX { 0 } else { m.flags },
        }),
        ConsensusMessage::CommitPosition(m) => Packet::CommitPosition(e::CommitPosition {
            leadership_term_id: m.leadership_term_id,
            log_position: m.log_position,
            leader_member_id: m.leader_member_id,
        }),
        ConsensusMessage::CatchupPosition(m) => {
            catchup_endpoint = Some(m.catchup_endpoint.to_owned());
            Packet::CatchupPosition(e::CatchupPosition {
                leadership_term_id: m.leadership_term_id,
                log_position: m.log_position,
                follower_member_id: m.follower_member_id,
            })
        }
        ConsensusMessage::StopCatchup(m) => Packet::StopCatchup(e::StopCatchup {
            leadership_term_id: m.leadership_term_id,
            follower_member_id: m.follower_member_id,
        }),
        _ => return None,
    };
    Some(FromMember {
        packet,
        catchup_endpoint,
    })
}

const fn decode_term(m: &consensus::NewLeadershipTerm) -> election::NewLeadershipTerm {
    election::NewLeadershipTerm {
        log_leadership_term_id: m.log_leadership_term_id,
        next_leadership_term_id: m.next_leadership_term_id,
        next_term_base_log_position: m.next_term_base_log_position,
        next_log_position: m.next_log_position,
        leadership_term_id: m.leadership_term_id,
        term_base_log_position: m.term_base_log_position,
        log_position: m.log_position,
        leader_recording_id: m.leader_recording_id,
        timestamp: m.timestamp,
        leader_member_id: m.leader_member_id,
        log_session_id: m.log_session_id,
        app_version: m.app_version,
        is_startup: m.is_startup,
        commit_position: m.commit_position,
    }
}
