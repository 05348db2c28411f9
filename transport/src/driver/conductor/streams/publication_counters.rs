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
        let position = self.counter(batch, (type_id::PUBLISHER_POSITION, name), start)?;
        let limit = self.counter(batch, (type_id::PUBLISHER_LIMIT, "pub-lmt"), start)?;
        Ok((position, limit))
    }

    pub(super) fn sender_counters(
        self,
        batch: &mut Batch<'_>,
        start: i64,
        receivers: Option<AllocatedCounter>,
    ) -> Result<NetworkCounters, Refusal> {
        let mut make = |kind, value| self.counter(batch, kind, value);
        Ok(NetworkCounters {
            sender_position: make((type_id::SENDER_POSITION, "snd-pos"), start)?,
            sender_limit: make((type_id::SENDER_LIMIT, "snd-lmt"), start)?,
            back_pressure: make((type_id::SENDER_BPE, "snd-bpe"), 0)?,
            naks_received: make((type_id::SENDER_NAKS_RECEIVED, "snd-naks-received"), 0)?,
            receivers,
        })
    }

    /// Allocates `fc-receivers`, if the flow control strategy tracks its receivers.
    pub(super) fn flow_control_counter(
        self,
        batch: &mut Batch<'_>,
        endpoint_uri: &str,
        tracked: Tracked,
    ) -> Result<Option<AllocatedCounter>, Refusal> {
        if tracked == Tracked::Nobody {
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
        let kind = (type_id::FLOW_CONTROL_RECEIVERS, "fc-receivers");
        batch
            .add(|counters| counters.stream(kind, &key, ids, 0))
            .map(Some)
    }

    fn counter(
        self,
        batch: &mut Batch<'_>,
        kind: (i32, &str),
        value: i64,
    ) -> Result<AllocatedCounter, Refusal> {
        batch.add(|counters| counters.stream(kind, &self.key(), self.ids(), value))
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

/// The counters of a network publication, other than `pub-pos` and `pub-lmt`.
#[derive(Debug)]
pub(crate) struct NetworkCounters {
    sender_position: AllocatedCounter,
    sender_limit: AllocatedCounter,
    back_pressure: AllocatedCounter,
    naks_received: AllocatedCounter,
    receivers: Option<AllocatedCounter>,
}

impl NetworkCounters {
    pub(super) fn for_sender(&self) -> SenderCounters {
        SenderCounters {
            position: self.sender_position.word.clone(),
            limit: self.sender_limit.word.clone(),
            back_pressure: self.back_pressure.word.clone(),
            naks_received: self.naks_received.word.clone(),
            receivers: self.receivers.as_ref().map(|counter| counter.word.clone()),
        }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = i32> {
        let always = [
            &self.sender_position,
            &self.sender_limit,
            &self.back_pressure,
            &self.naks_received,
        ];
        always
            .into_iter()
            .chain(&self.receivers)
            .map(|counter| counter.id)
    }
}
