//! The conductor's part in reporting on encryption. It allocates the counters, and writes the
//! messages of the other agents to the error log.

use crossbeam_channel::{Receiver, Sender, unbounded};

use super::{
    commands::reply::Refusal,
    context::Context,
    counters::{AllocatedCounter, Ids, NO_OWNER},
};
use crate::{
    counters::{COUNTER_TYPES, type_id},
    driver::encryption::{
        Counters, Encryption, LinkCounts, PlainTraffic, Report, announcement::Announcement,
    },
};

/// The maximum number of reports taken per duty cycle.
const REPORTS_PER_CYCLE: usize = 16;

/// The counters that show the links with one peer's socket.
struct ShownLink {
    /// The peer's name, the local address and the remote address.
    text: String,
    counts: LinkCounts,
    datagrams: AllocatedCounter,
    /// The counter of failures, which is allocated after the first one.
    failures: Option<AllocatedCounter>,
}

/// The queue of reports, and the counters of the links.
pub(crate) struct EncryptionReports {
    reports: Receiver<Report>,
    links: Vec<ShownLink>,
}

impl EncryptionReports {
    /// Allocates the driver's counters of encryption. Returns them and the queue for the agents.
    pub(super) fn new(
        context: &mut Context,
        encryption: &Encryption,
    ) -> Result<(Self, (Counters, Sender<Report>)), Refusal> {
        let key = Announcement::key(encryption);
        let sockets = allocate(context, type_id::ENCRYPTED_SOCKETS, 0, &key, "")?;
        let mut add = |kind| allocate(context, kind, 0, &[], "").map(|counter| counter.word);
        let counters = Counters {
            sockets: sockets.word,
            plain_dropped: add(type_id::PLAIN_DATAGRAMS_DROPPED)?,
            bytes_sealed: add(type_id::BYTES_ENCRYPTED)?,
            bytes_opened: add(type_id::BYTES_DECRYPTED)?,
            forged: add(type_id::AUTHENTICATION_FAILURES)?,
            plain_passed: add(type_id::PLAIN_DATAGRAMS_PASSED)?,
            replayed: add(type_id::REPLAYED_DATAGRAMS)?,
            unknown_index: add(type_id::UNKNOWN_LINK_DATAGRAMS)?,
            refused_keys: add(type_id::REFUSED_KEYS)?,
            wrong_peer: add(type_id::WRONG_PEER_DATAGRAMS)?,
            handshakes: add(type_id::HANDSHAKES)?,
            handshakes_dropped: add(type_id::HANDSHAKES_DROPPED)?,
            refused_files: add(type_id::REFUSED_KEY_FILES)?,
            revoked_keys: add(type_id::REVOKED_KEYS)?,
        };
        let (sender, reports) = unbounded();
        let links = Vec::new();
        Ok((Self { reports, links }, (counters, sender)))
    }

    pub(super) fn has_work(&self) -> bool {
        !self.reports.is_empty()
    }

    /// Takes reports, and returns their number.
    pub(super) fn poll(&mut self, context: &mut Context) -> usize {
        let mut work = 0;
        for report in self.reports.try_iter().take(REPORTS_PER_CYCLE) {
            match report {
                Report::Problem(text) => {
                    tracing::warn!("{text}");
                    context.record_problem(&text);
                }
                Report::Notice(text) => context.record_notice(&text),
                Report::Linked(text, counts) => {
                    let since = context.now_ms().to_le_bytes();
                    // If the counters are used up, the link works without being shown.
                    let datagrams = allocate(context, type_id::LINK_DATAGRAMS, 0, &since, &text);
                    self.links.extend(datagrams.map(|datagrams| ShownLink {
                        text,
                        counts,
                        datagrams,
                        failures: None,
                    }));
                }
            }
            work += 1;
        }
        work
    }

    /// Updates the counters of the links, and frees those of the links that have ended.
    pub(super) fn on_timer(&mut self, context: &mut Context) {
        self.links.retain_mut(|link| {
            if link.counts.is_closed.load_acquire() != 0 {
                for counter in link.failures.iter().chain([&link.datagrams]) {
                    context.free_counter(counter.id);
                }
                return false;
            }
            let datagrams = link.counts.datagrams.load_acquire();
            link.datagrams.word.store_release(datagrams);
            let failures = link.counts.failures.load_acquire();
            if failures > 0 && link.failures.is_none() {
                let link_id = link.datagrams.id.into();
                link.failures =
                    allocate(context, type_id::LINK_FAILURES, link_id, &[], &link.text).ok();
            }
            if let Some(counter) = &link.failures {
                counter.word.store_release(failures);
            }
            true
        });
    }
}

/// Allocates the counter which tells clients that they may send credentials without encryption.
pub(super) fn announce_plain(context: &mut Context, traffic: PlainTraffic) -> Result<(), Refusal> {
    let text = match traffic {
        PlainTraffic::Loopback => "on loopback only",
        PlainTraffic::Anywhere => "encryption.mode is off",
    };
    allocate(context, type_id::PLAIN_TRAFFIC, 0, &[], text).map(drop)
}

/// Allocates a counter whose label is that of its type, followed by `text` if there is any.
fn allocate(
    context: &mut Context,
    type_id: i32,
    reference_id: i64,
    key: &[u8],
    text: &str,
) -> Result<AllocatedCounter, Refusal> {
    let known = COUNTER_TYPES.iter().find(|(known, _)| *known == type_id);
    let name = known.map_or("", |(_, name)| name);
    let separator = if text.is_empty() { "" } else { ": " };
    let ids = Ids {
        registration_id: 0,
        owner_id: NO_OWNER,
        reference_id,
    };
    let label = format!("{name}{separator}{text}");
    context.counters.allocate(type_id, key, &label, ids, 0)
}
