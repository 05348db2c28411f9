//! The initialisation of a new publication's log buffer and sender settings (spec 04 §2.6, 03 §2),
//! and the checks that a client may share an existing publication.

use taranis_runtime::mem::Region;

use super::{
    publication_counters::NewPublication,
    publication_log::PublicationLog,
    responses::{correlation_id, role_of},
};
use crate::{
    driver::{
        conductor::{commands::reply::Refusal, context::Context, storage::NewLog},
        context::{DriverSettings, length},
        delegates::{FlowControlSettings, SenderSettings, Tracked},
        flow::GroupFlowControl,
    },
    frame::limits::HEARTBEAT_INTERVAL_NS,
    log::{Constants, Kind, LogBuffer, Shape, layout::log_length},
    uri::{FlowControl, GroupOptions, PublicationParams, UdpChannel, keys},
};

/// The retransmission limits in receiver windows, for unicast and for a group (03 §3.2, §3.3).
const UNICAST_RETRANSMIT_WINDOWS: u32 = 16;
const GROUP_RETRANSMIT_WINDOWS: u32 = 4;

pub(crate) fn log_to_map(context: &Context, id: i64, params: &PublicationParams) -> NewLog {
    NewLog {
        id,
        path: context.logs.publication_path(id),
        len: log_length(
            params.term_length.value,
            length(context.settings.file_page_size),
        ),
        is_sparse: params.is_sparse,
    }
}

/// Initialises a publication's log buffer, and returns it with its initial position.
pub(super) fn init_log(
    context: &mut Context,
    new: NewPublication<'_>,
    region: Region,
    group: bool,
) -> Result<(LogBuffer, i64), Refusal> {
    let position = new.add.params.position;
    let initial_term_id = position.map_or_else(|| context.rng.i32(..), |at| at.initial_term_id);
    let constants = log_constants(&context.settings, new, initial_term_id, group);
    let shape = Shape::new(constants.term_length, initial_term_id)
        .map_err(|error| Refusal::invalid(error.to_string()))?;
    let start = position.map_or(0, |at| shape.position(at.term_id, at.term_offset));
    Ok((LogBuffer::create(region, constants, start)?, start))
}

fn log_constants(
    settings: &DriverSettings,
    new: NewPublication<'_>,
    initial_term_id: i32,
    group: bool,
) -> Constants {
    let params = &new.add.params;
    let untethered = params.untethered;
    Constants {
        kind: if new.add.is_exclusive {
            Kind::Exclusive
        } else {
            Kind::Concurrent
        },
        registration_id: new.request.correlation_id,
        session_id: new.session_id,
        stream_id: new.add.stream_id,
        initial_term_id,
        mtu: params.mtu_length.value,
        term_length: params.term_length.value,
        page_size: length(settings.file_page_size),
        publication_window: super::publication_log::window(params) as i32,
        max_resend: params.max_resend.unwrap_or(settings.max_resend) as i32,
        entity_tag: params.entity_tag.unwrap_or(-1),
        response_correlation_id: correlation_id(params),
        linger_timeout_ns: params.linger_timeout_ns,
        untethered_window_limit_timeout_ns: untethered.window_limit_ns,
        untethered_resting_timeout_ns: untethered.resting_ns,
        untethered_linger_timeout_ns: untethered.linger_or_limit_ns(),
        group,
        is_response: params.is_response,
        sparse: params.is_sparse,
        signal_eos: params.signals_eos,
        spies_simulate_connection: params.spies_simulate_connection,
        ..Constants::default()
    }
}

pub(super) fn sender_settings(
    settings: &DriverSettings,
    params: &PublicationParams,
    channel: &UdpChannel,
) -> Result<SenderSettings, Refusal> {
    let max_resend = params.max_resend.unwrap_or(settings.max_resend) as usize;
    Ok(SenderSettings {
        role: role_of(params),
        timestamp: channel.uri.timestamp_offset(keys::CHANNEL_SND_TS_OFFSET)?,
        flow_control: flow_control(settings, channel)?,
        initial_window: length(settings.initial_window()),
        ttl: channel.ttl,
        // Signal end of stream as late as Aeron does, because its archive needs that time to
        // record the end of a replication, but before the publication stops lingering.
        end_delay_ns: HEARTBEAT_INTERVAL_NS.min(params.linger_timeout_ns / 2),
        signal_eos: params.signals_eos,
        spies_simulate_connection: params.spies_simulate_connection,
        connection_timeout_ns: settings.publication_connection_timeout.0,
        retransmit_delay_ns: settings.retransmit_unicast_delay.0,
        retransmit_linger_ns: settings.retransmit_unicast_linger.0,
        max_resend,
        retransmit_windows: retransmit_windows(channel)?,
    })
}

/// Returns a channel's flow control strategy. Only channels with group semantics can choose one
/// (03 §3.1).
fn flow_control(
    settings: &DriverSettings,
    channel: &UdpChannel,
) -> Result<FlowControlSettings, Refusal> {
    if !channel.has_group_semantics() {
        return Ok(FlowControlSettings::default());
    }
    let tagged = |tag: Option<i64>| Tracked::Tagged(tag.unwrap_or(settings.flow_control_group_tag));
    let none = GroupOptions::default();
    let (tracked, options) = match channel.uri.flow_control()? {
        None => match settings.multicast_flow_control {
            GroupFlowControl::Max => (Tracked::None, none),
            GroupFlowControl::Min => (Tracked::All, none),
            GroupFlowControl::Tagged => (tagged(None), none),
        },
        Some(FlowControl::Max { .. }) => (Tracked::None, none),
        Some(FlowControl::Min(options)) => (Tracked::All, options),
        Some(FlowControl::Tagged { group_tag, options }) => (tagged(group_tag), options),
    };
    Ok(FlowControlSettings {
        tracked,
        receiver_timeout_ns: options
            .receiver_timeout_ns
            .unwrap_or(settings.flow_control_receiver_timeout.0),
        group_min_size: options
            .group_min_size
            .unwrap_or(settings.flow_control_group_min_size),
    })
}

/// Returns the retransmission limit in receiver windows, which a group channel can set (03 §3.4).
fn retransmit_windows(channel: &UdpChannel) -> Result<u32, Refusal> {
    if !channel.has_group_semantics() {
        return Ok(UNICAST_RETRANSMIT_WINDOWS);
    }
    let flow_control = channel.uri.flow_control()?;
    let given = flow_control.and_then(FlowControl::retransmit_window_multiple);
    Ok(given.unwrap_or(GROUP_RETRANSMIT_WINDOWS))
}

/// Checks that every parameter that the channel sets explicitly matches the existing publication
/// that it would share (04 §2.6).
pub(super) fn confirm_match(
    log: &PublicationLog,
    requested: &PublicationParams,
) -> Result<(), Refusal> {
    let (existing, constants) = (&log.params, log.constants());
    let confirm = |key: &str, existing: i32, requested: i32| {
        if existing == requested {
            return Ok(());
        }
        let text = format!(
            "existing publication has different '{key}': existing={existing} requested={requested}"
        );
        Err(Refusal::invalid(text))
    };
    if let Some(id) = requested.session_id {
        confirm("session-id", constants.session_id, id)?;
    }
    for (key, old, new) in [
        ("mtu", existing.mtu_length, requested.mtu_length),
        ("term-length", existing.term_length, requested.term_length),
    ] {
        if new.is_explicit {
            confirm(key, old.value, new.value)?;
        }
    }
    if let Some(position) = requested.position {
        let initial = constants.initial_term_id;
        confirm("init-term-id", initial, position.initial_term_id)?;
        // Compare with the publication's initial position, since its current one may be anywhere.
        let (term_id, term_offset) = existing
            .position
            .map_or((initial, 0), |start| (start.term_id, start.term_offset));
        confirm("term-id", term_id, position.term_id)?;
        confirm("term-offset", term_offset, position.term_offset)?;
    }
    Ok(())
}

pub(super) fn confirm_spies(
    existing: &PublicationParams,
    requested: &PublicationParams,
) -> Result<(), Refusal> {
    if existing.spies_simulate_connection == requested.spies_simulate_connection {
        return Ok(());
    }
    let requested = requested.spies_simulate_connection;
    let text = format!(
        "existing publication has different spies simulate connection: requested={requested}"
    );
    Err(Refusal::invalid(text))
}
