//! The start of a driver's encryption: reading its keys and its entropy, and creating the links of
//! its agents.

use std::sync::Arc;

use crossbeam_channel::Sender;
use taranis_runtime::{
    config::{ConfigError, Nanos},
    io::SecretSource,
};

use super::{
    SECOND,
    audit::NonceAudit,
    handshakes::{Handshakes, worker::KeyWorker},
    keys::{files::KeyFiles, ratchet::Ratchet},
    link::Suite,
    links::Links,
    pool::Pool,
    reports::{Counters, Report, Reporter},
    settings::{EncryptionMode, EncryptionSettings},
    sockets::Protection,
    wire::Side,
};
use crate::driver::{StartError, event_log::EventLog};

/// A driver's keys and entropy, ready for
/// [`MediaDriver::with_encryption`](crate::driver::MediaDriver::with_encryption).
pub struct Encryption {
    settings: EncryptionSettings,
    files: KeyFiles,
    suite: Suite,
    rng: Ratchet,
}

impl Encryption {
    /// Reads the key files, and the entropy that seeds the driver's random generators. Returns
    /// `None` if the mode is off. This blocks, so call it at start-up, before the driver is
    /// created.
    ///
    /// # Errors
    /// [`StartError::Settings`] if a file is missing or invalid, and [`StartError::Entropy`] if
    /// `source` provides no random bytes.
    pub fn load(
        settings: EncryptionSettings,
        source: Arc<dyn SecretSource>,
    ) -> Result<Option<Self>, StartError> {
        if settings.mode == EncryptionMode::Off {
            return Ok(None);
        }
        let rng = Ratchet::seeded(&*source).map_err(StartError::Entropy)?;
        let files = KeyFiles::load(&settings, source).map_err(|refusals| {
            StartError::Settings(
                refusals
                    .into_iter()
                    .map(ConfigError::Contradiction)
                    .collect(),
            )
        })?;
        Ok(Some(Self {
            suite: Suite::new(settings.cipher),
            settings,
            files,
            rng,
        }))
    }

    /// Reports every nonce to `audit`, for simulations.
    #[must_use]
    pub fn audited(mut self, audit: &NonceAudit) -> Self {
        self.suite.audit = Some(audit.sender());
        self
    }

    /// Lowers the limits, so that a simulation reaches them: a key seals 2^`key_bits` datagrams,
    /// and a link is renewed after 256 keys or after `renewal`. All peers need the same `key_bits`.
    #[must_use]
    pub fn with_lower_limits(mut self, key_bits: u32, renewal: Nanos) -> Self {
        self.suite.key_bits = key_bits.clamp(1, self.suite.key_bits);
        self.suite.renewal_ns = renewal.0.clamp(0, self.suite.renewal_ns);
        self
    }

    pub(in crate::driver) fn settings(&self) -> &EncryptionSettings {
        &self.settings
    }

    pub(super) fn has_group(&self, group: &str) -> bool {
        self.files.trust().has_group(group)
    }

    /// Creates the worker, and the links of the sender, of the receiver and of name gossip. A link
    /// is forgotten after `silence_ns`.
    pub(in crate::driver) fn start(
        mut self,
        counters: Counters,
        reports: Sender<Report>,
        events: &EventLog,
        silence_ns: i64,
    ) -> (KeyWorker, [Box<Links>; 3]) {
        let trust = self.files.trust().clone();
        let mut worker = KeyWorker::new(
            self.files,
            self.rng.fork(),
            reports.clone(),
            counters.clone(),
        );
        let links = [Side::Sender, Side::Receiver, Side::Resolver].map(|side| {
            let (suite, queues) = (self.suite.clone(), worker.connect());
            Box::new(Links::new(
                Protection::default_of(&self.settings),
                Handshakes::new(side, suite, trust.clone(), queues, self.rng.fork()),
                Reporter::new(counters.clone(), reports.clone()),
                Pool::new(side == Side::Sender),
                // The event log has no frames of name gossip.
                if side == Side::Resolver {
                    EventLog::default()
                } else {
                    events.clone()
                },
                // A link must outlast the pauses between its keep-alives.
                silence_ns.max(2 * SECOND),
            ))
        });
        (worker, links)
    }
}
