//! The services that the conductor's components share. None of them is a table of resources.

use std::{fmt::Display, path::PathBuf};

use taranis_runtime::{
    clock::Now,
    cycle::Rng,
    io::BlockingOp,
    mem::{Region, RegionMapper},
};

use super::{
    commands::reply::{Refusal, Reply},
    counters::DriverCounters,
    endpoints::{confinement::Confinement, ports::Ports, protection::Policy},
    storage::{LogStore, NewLog},
    streams::{prefaults::Prefaults, visits::Visits},
};
use crate::{
    counters::SystemCounter,
    driver::{
        context::DriverSettings,
        delegates::{Outbox, ToReceiver, ToSender},
        event_log::Code,
    },
};

/// The settings, the time, the allocators and the outputs of the conductor.
pub(crate) struct Context {
    pub(crate) settings: DriverSettings,
    pub(crate) policy: Policy,
    pub(crate) confinement: Confinement,
    pub(crate) now: Now,
    pub(crate) rng: Rng,
    pub(crate) counters: DriverCounters,
    pub(crate) logs: LogStore,
    pub(crate) ports: Ports,
    pub(crate) prefaults: Prefaults,
    pub(crate) reply: Reply,
    pub(crate) visits: Visits,
    pub(crate) to_sender: Outbox<ToSender>,
    pub(crate) to_receiver: Outbox<ToReceiver>,
}

impl Context {
    pub(super) fn now_ns(&self) -> i64 {
        self.now.mono_ns
    }

    pub(super) fn now_ms(&self) -> i64 {
        self.now.epoch_ms()
    }

    /// Adds an entry to the event log, if `code` is enabled.
    pub(super) fn note(&self, code: Code, what: &dyn Display) {
        self.reply.events.note(code, || what.to_string());
    }

    pub(super) fn count(&self, counter: SystemCounter) {
        self.counters.system(counter).increment();
    }

    pub(super) fn free_counter(&mut self, counter_id: i32) {
        self.counters.free(counter_id);
    }

    /// See [`LogStore::create`].
    pub(super) fn create_log(
        &mut self,
        log: NewLog,
        names: &RegionMapper,
    ) -> Result<BlockingOp, Refusal> {
        let now_ms = self.now_ms();
        self.logs
            .create(log, names, &self.prefaults, &mut self.reply, now_ms)
    }

    pub(super) fn free_log(&mut self, path: PathBuf, region: Region) {
        self.logs.free(path, region, &self.reply);
    }

    /// Records an error in the error log.
    pub(super) fn record(&mut self, refusal: &Refusal) {
        self.reply.record(self.now.epoch_ms(), refusal);
    }

    pub(super) fn record_problem(&mut self, text: &str) {
        self.record(&Refusal::generic(text));
    }

    /// Records a warning in the error log.
    pub(super) fn warn(&mut self, text: &str) {
        self.reply.warn(self.now.epoch_ms(), text);
    }

    /// Records a fact in the error log that needs no action by itself.
    pub(super) fn record_notice(&mut self, text: &str) {
        self.reply.record_notice(self.now.epoch_ms(), text);
    }

    /// Returns whether the conductor may take another client command. The queues to the sender, to
    /// the receiver and for blocking operations must each have room for all that one command can
    /// produce.
    pub(super) fn has_room(&self) -> bool {
        self.to_sender.has_room() && self.to_receiver.has_room() && self.logs.has_room()
    }

    /// Returns whether a message or a blocking operation waits for room in its queue.
    pub(super) fn has_output(&self) -> bool {
        !self.to_sender.is_flushed() || !self.to_receiver.is_flushed() || self.logs.has_output()
    }
}
