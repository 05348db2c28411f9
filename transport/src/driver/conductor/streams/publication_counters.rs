//! The allocation of a new publication's counters (spec 02 §7.4, 04 §2.6).

use crate::{
    counters::{StreamKey, type_id},
    driver::{
        conductor::{
            commands::{add_publication::AddPublication, reply::Refusal, work::CommandIds},
            counters::{AllocatedCounter, Batch, Ids, NO_OWNER},
        },
        delegates::{SenderCounters, Tracked},
    },
};

/// The details of a new publication that go into its counters' keys and labels.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewPublication<'a> {
    pub(crate) request: CommandIds,
    pub(crate) add: &'a AddPublication,
    pub(crate) session_id: i32,
    /// The only peer that may receive the publication, if that is known already.
    pub(crate) receiver: crate::driver::encryption::Binding,
}

impl NewPublication<'_> {
    /// Allocates `pub-pos` and `pub-lmt`, which both IPC and network publications have.
    pub(super) fn log_counters(
        self,
        batch: &mut Batch<'_>,
        start: i64,
    ) -> Result<(AllocatedCounter, AllocatedCounter), Refusal> {
        let name = if self.add.is_exclusive {
            "pub-pos (exclusive)"
        } else {
            "pub-pos (concurrent)"
        };
        let position = self.counter(batch, type_id::PUBLISHER_POSITION, name, start)?;
        let limit = self.counter(batch, type_id::PUBLISHER_LIMIT, "pub-lmt", start)?;
        Ok((position, limit))
    }

    /// Allocates the other counters of a network publication. Returns the sender's handles to them
    /// and to `receivers`, and the ids of all those.
    pub(super) fn sender_counters(
        self,
        batch: &mut Batch<'_>,
        start: i64,
        receivers: Option<AllocatedCounter>,
    ) -> Result<(SenderCounters, Vec<i32>), Refusal> {
        let mut ids = Vec::new();
        let mut keep = |counter: AllocatedCounter| {
            ids.push(counter.id);
            counter.word
        };
        let mut make =
            |type_id, name, value| self.counter(batch, type_id, name, value).map(&mut keep);
        let counters = SenderCounters {
            position: make(type_id::SENDER_POSITION, "snd-pos", start)?,
            limit: make(type_id::SENDER_LIMIT, "snd-lmt", start)?,
            back_pressure: make(type_id::SENDER_BPE, "snd-bpe", 0)?,
            naks_received: make(type_id::SENDER_NAKS_RECEIVED, "snd-naks-received", 0)?,
            receivers: receivers.map(keep),
        };
        Ok((counters, ids))
    }

    /// Allocates `fc-receivers`, if the flow control strategy tracks its receivers.
    pub(super) fn flow_control_counter(
        self,
        batch: &mut Batch<'_>,
        endpoint_uri: &str,
        tracked: Tracked,
    ) -> Result<Option<AllocatedCounter>, Refusal> {
        if tracked == Tracked::None {
            return Ok(None);
        }
        let key = StreamKey {
            channel: endpoint_uri.as_bytes(),
            ..self.key()
        };
        let ids = Ids {
            owner_id: NO_OWNER,
            ..self.ids()
        };
        batch
            .add(|counters| {
                counters.stream(
                    type_id::FLOW_CONTROL_RECEIVERS,
                    "fc-receivers",
                    &key,
                    ids,
                    0,
                )
            })
            .map(Some)
    }

    fn counter(
        self,
        batch: &mut Batch<'_>,
        type_id: i32,
        name: &str,
        value: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        batch.add(|counters| counters.stream(type_id, name, &self.key(), self.ids(), value))
    }

    fn key(&self) -> StreamKey<'_> {
        StreamKey {
            registration_id: self.request.correlation_id,
            session_id: self.session_id,
            stream_id: self.add.stream_id,
            channel: self.add.channel.as_bytes(),
        }
    }

    fn ids(&self) -> Ids {
        Ids::new(self.request.correlation_id, self.request.client_id)
    }
}
