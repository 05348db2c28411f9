//! The text format of event log entries. Payloads, keys and tokens are omitted.

use super::{Body, CAPTURED, Record, StreamEvent};
use crate::{
    command::{Command, CommandBody, Event},
    frame::{BaseHeader, Frame},
};

const SECOND_NS: i64 = 1_000_000_000;

pub(super) fn line(record: &Record) -> String {
    let (seconds, nanos) = (record.now_ns / SECOND_NS, record.now_ns % SECOND_NS);
    let start = format!("[{seconds}.{nanos:09}] DRIVER: {}", record.code.name());
    let whole = |text: &str| format!("{start} [{0}/{0}]: {text}", text.len());
    match &record.body {
        Body::Text(text) => whole(text),
        Body::Stream {
            session_id,
            stream_id,
            event,
        } => {
            let what = of_stream(*event);
            whole(&format!(
                "session_id={session_id} stream_id={stream_id} {what}"
            ))
        }
        Body::Datagram { head, len, peer } => {
            let kept = CAPTURED.min(*len);
            let peer = peer.map_or_else(String::new, |peer| format!("address={peer} "));
            format!("{start} [{kept}/{len}]: {peer}{}", frame(&head[..kept]))
        }
    }
}

fn of_stream(event: StreamEvent) -> String {
    match event {
        StreamEvent::Resend {
            term_id,
            term_offset,
            length,
        } => format!("term_id={term_id} term_offset={term_offset} length={length}"),
        StreamEvent::Receiver { id, count } => format!("receiver_id={id} receiver_count={count}"),
    }
}

fn frame(head: &[u8]) -> String {
    match Frame::decode(head) {
        Ok(Frame::Data(data)) => format!("{:?}", data.header()),
        Ok(Frame::StatusMessage(message)) => format!("{message:?}"),
        Ok(Frame::Nak(nak)) => format!("{nak:?}"),
        Ok(Frame::Setup(setup)) => format!("{setup:?}"),
        Ok(Frame::Rttm(rttm)) => format!("{rttm:?}"),
        Ok(Frame::ResponseSetup(setup)) => format!("{setup:?}"),
        // Other frames may be longer than the captured bytes, so show only their base header.
        _ => match BaseHeader::decode(head) {
            Ok(base) => format!("{base:?}"),
            Err(invalid) => format!("invalid: {}", invalid.rule()),
        },
    }
}

pub(super) fn command(command: &Command<'_>) -> String {
    let body = match command.body {
        CommandBody::AddCounter { type_id, label, .. } => {
            format!("type_id={type_id} label={}", label.escape_ascii())
        }
        CommandBody::RejectImage {
            image_correlation_id: id,
            position,
            reason,
        } => {
            format!(
                "image={id} position={position} reason={}",
                reason.escape_ascii()
            )
        }
        CommandBody::TerminateDriver { token } => format!("token_length={}", token.len()),
        other => format!("{other:?}"),
    };
    let (client_id, correlation_id) = (command.client_id, command.correlation_id);
    format!("client_id={client_id} correlation_id={correlation_id} {body}")
}

pub(super) fn answer(event: &Event<'_>) -> String {
    match event {
        Event::Error {
            correlation_id,
            code,
            text,
        } => {
            format!(
                "correlation_id={correlation_id} {code}: {}",
                text.escape_ascii()
            )
        }
        Event::PublicationReady(ready) | Event::ExclusivePublicationReady(ready) => format!(
            "correlation_id={} session_id={} stream_id={} log={}",
            ready.correlation_id,
            ready.session_id,
            ready.stream_id,
            ready.log_file.escape_ascii()
        ),
        Event::AvailableImage(image) => format!(
            "image={} subscription={} session_id={} stream_id={} source={}",
            image.correlation_id,
            image.subscription_id,
            image.session_id,
            image.stream_id,
            image.source_identity.escape_ascii()
        ),
        Event::UnavailableImage {
            image_correlation_id: id,
            subscription_id,
            stream_id,
            channel,
        } => format!(
            "image={id} subscription={subscription_id} stream_id={stream_id} channel={}",
            channel.escape_ascii()
        ),
        other => format!("{other:?}"),
    }
}
