//! What every part of the session table needs to send an event to a client or to report an error.

use taranis_archive::client::ArchiveContext;
use taranis_runtime::sbe::Message;
use taranis_transport::{
    client::{Aeron, ImageInfo, origin_of},
    uri::{ChannelUri, UriError, response_channel},
};

use super::{
    egress::{Egress, Progress, Response},
    fault::SessionFault,
    log_publisher::NotAppended,
    pending::member_streams::MemberStreams,
    queries,
};
use crate::{
    client::PROTOCOL_VERSION,
    consensus::{
        codecs::{EventCode, egress::SessionEvent, ingress::SessionConnectRequest},
        identity::{Identity, Trailer},
        members::Members,
        types::{VERSION_PARAMETER, declared_version, wants_stamps},
    },
    module::context::ModuleContext,
};

/// The maximum number of errors queued for reporting. Further errors are dropped.
const FAULTS_MAX: usize = 64;

/// This member as its clients see it, and the errors that it has yet to report.
#[derive(Debug)]
pub(crate) struct Messenger {
    settings: ModuleContext,
    /// The ingress endpoints of all members, as a comma-separated list of `id=host:port` (08 §3.5).
    ingress_endpoints: String,
    pub(super) member_streams: MemberStreams,
    aeron: Aeron,
    leadership_term_id: i64,
    /// The id of the leader, or `None` until an election has completed.
    leader_member_id: Option<i32>,
    /// The identity of the cluster, once this member knows it.
    pub(super) identity: Option<Identity>,
    faults: Vec<SessionFault>,
}

impl Messenger {
    pub(super) fn new(
        context: &ModuleContext,
        archive: &ArchiveContext,
        members: &Members,
        aeron: Aeron,
    ) -> Self {
        Self {
            settings: context.clone(),
            ingress_endpoints: members.ingress_endpoints(),
            member_streams: MemberStreams::new(context, archive, members),
            aeron,
            leadership_term_id: -1,
            leader_member_id: None,
            identity: None,
            faults: Vec::new(),
        }
    }

    pub(super) const fn settings(&self) -> &ModuleContext {
        &self.settings
    }

    pub(super) fn ingress_endpoints(&self) -> &str {
        &self.ingress_endpoints
    }

    pub(super) fn set_members(&mut self, members: &Members) {
        self.ingress_endpoints = members.ingress_endpoints();
        self.member_streams.set_members(members);
    }

    /// Returns the channel for the responses to a connect request that has arrived on `image`.
    pub(super) fn response_channel(
        &self,
        request: &SessionConnectRequest<'_>,
        image: &ImageInfo,
    ) -> Result<String, UriError> {
        let (source, stream_id) = (image.source_identity(), request.response_stream_id);
        let admits_ipc = self.member_streams.admits_ipc(source, stream_id);
        let refined = refine(&self.settings, request.response_channel, admits_ipc)?;
        self.member_streams.check(&refined, stream_id)?;
        let channel = queries::keep_alias(request.response_channel, refined)?;
        let Some(version) = declared_version(request.response_channel) else {
            return Ok(origin_of(image).pin(channel));
        };
        // The services learn the version of the client's types from the session's channel.
        let mut channel = ChannelUri::parse(&channel)?;
        let sign = if wants_stamps(request.response_channel) {
            "+"
        } else {
            ""
        };
        channel.put(VERSION_PARAMETER, &format!("{sign}{version}"))?;
        Ok(origin_of(image).pin(channel.to_string()))
    }

    pub(super) const fn aeron(&self) -> &Aeron {
        &self.aeron
    }

    pub(super) const fn leadership_term_id(&self) -> i64 {
        self.leadership_term_id
    }

    pub(super) const fn leader_member_id(&self) -> Option<i32> {
        self.leader_member_id
    }

    pub(super) fn leads(&self) -> bool {
        self.leader_member_id == Some(self.settings.member_id)
    }

    pub(super) const fn follow(&mut self, leadership_term_id: i64, leader_member_id: i32) {
        self.leadership_term_id = leadership_term_id;
        self.leader_member_id = Some(leader_member_id);
    }

    pub(super) const fn forget_leader(&mut self) {
        self.leader_member_id = None;
    }

    /// Advances a response publication. One that cannot be added is reported, and is then absent.
    pub(super) fn poll(&mut self, egress: &mut Egress, response: &Response, id: i64) -> Progress {
        let polled = egress.poll(self, response, id);
        polled.unwrap_or_else(|source| {
            self.report(SessionFault::Response { id, source });
            Progress::Absent
        })
    }

    /// Sends a message with the trailer that names this member's cluster. Returns whether it was sent.
    pub(super) fn send_named(&self, egress: &Egress, message: &impl Message) -> bool {
        let mut bytes = message.to_vec();
        bytes.extend(Trailer::naming(self.identity, self.settings.member_id).to_bytes());
        egress.send_bytes(&bytes)
    }

    /// Sends a `SessionEvent` with the leader and term known to this member. Returns whether it was
    /// sent.
    pub(super) fn send_event(
        &self,
        egress: &Egress,
        cluster_session_id: i64,
        correlation_id: i64,
        code: EventCode,
        detail: &str,
    ) -> bool {
        self.send_named(
            egress,
            &SessionEvent {
                cluster_session_id,
                correlation_id,
                leadership_term_id: self.leadership_term_id,
                leader_member_id: self.leader_member_id.unwrap_or(self.settings.member_id),
                code,
                version: PROTOCOL_VERSION,
                leader_heartbeat_timeout_ns: Some(self.settings.leader_heartbeat_timeout.0),
                detail,
            },
        )
    }

    /// Returns whether another error can be queued.
    pub(super) const fn has_room_for_fault(&self) -> bool {
        self.faults.len() < FAULTS_MAX
    }

    pub(super) fn report(&mut self, fault: SessionFault) {
        if self.has_room_for_fault() {
            self.faults.push(fault);
        }
    }

    /// Reports a refused append, unless a later one may succeed.
    pub(super) fn report_lasting(&mut self, not_appended: NotAppended) {
        if !not_appended.is_temporary() {
            self.report(SessionFault::Log(not_appended));
        }
    }

    pub(super) fn take_faults(&mut self) -> impl Iterator<Item = SessionFault> + '_ {
        self.faults.drain(..)
    }
}

/// Returns the response channel to use, after applying `egress_channel` to the one that a
/// client sent (08 §3.3). The client may name an IPC channel only if `admits_ipc`.
pub(super) fn refine(
    settings: &ModuleContext,
    received: &str,
    admits_ipc: bool,
) -> Result<String, UriError> {
    let named = ChannelUri::parse(received)?;
    let has_template = !settings.egress_channel.is_empty();
    if named.is_ipc() && admits_ipc && (settings.ingress_ipc_allowed || !has_template) {
        return Ok(received.to_owned());
    }
    if named.is_ipc() && has_template {
        return Ok(settings.egress_channel.clone());
    }
    let mut channel = response_channel(&named)?;
    if has_template {
        for (key, value) in ChannelUri::parse(&settings.egress_channel)?.params() {
            channel.put(key, value)?;
        }
    }
    Ok(channel.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The parameters of `egress_channel` override those of a client's response channel. An IPC
    /// response channel is replaced by `egress_channel` unless IPC is allowed (08 §3.3).
    #[test]
    fn the_egress_channel_overrides_a_response_channel_and_replaces_forbidden_ipc() {
        let mut settings = ModuleContext::default();
        let (udp, ipc) = ("aeron:udp?endpoint=host:1|mtu=1408", "aeron:ipc");
        assert_eq!(refine(&settings, udp, false).unwrap(), udp);
        assert!(refine(&settings, ipc, false).is_err());
        settings.egress_channel = "aeron:udp?mtu=8k".to_owned();
        assert_eq!(
            refine(&settings, udp, false).unwrap(),
            "aeron:udp?endpoint=host:1|mtu=8k"
        );
        assert_eq!(refine(&settings, ipc, true).unwrap(), "aeron:udp?mtu=8k");
        settings.ingress_ipc_allowed = true;
        assert_eq!(refine(&settings, ipc, true).unwrap(), ipc);
        assert_eq!(refine(&settings, ipc, false).unwrap(), "aeron:udp?mtu=8k");
        assert!(refine(&settings, "nonsense", false).is_err());
    }
}
