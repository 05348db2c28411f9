//! The answers that the containers keep for exactly-once clients.

use taranis_runtime::sbe::Decode as _;

use super::puppet::{MS, Puppet, lose_egress};
use crate::{
    client::ClusterError,
    consensus::codecs::callers::AnswersRecord,
    service::{ClientSession, Cluster, ClusteredService, Rejection, ServiceError, Snapshot},
    testkit::sim::scenes::fixtures::{
        actors::Shared,
        machines::snapshot_messages,
        stage::{ALL, Stage},
    },
};

const ANSWER_LENGTH: usize = 3_000;
/// Enough messages for their answers to fill the egress of a client that does not read.
const MESSAGES: u8 = 30;
const KEPT: u8 = 16;

/// Answers a message of one byte with many such bytes, and rejects an empty one.
struct Wordy {
    /// The last message whose answer was refused at first.
    refused: Shared,
}

impl ClusteredService for Wordy {
    fn on_session_message(
        &mut self,
        cluster: &mut Cluster<'_>,
        session: Option<ClientSession>,
        _timestamp: i64,
        message: &[u8],
    ) -> Result<(), ServiceError> {
        let byte = *message
            .first()
            .ok_or_else(|| Rejection::new("it is empty"))?;
        while let Err(not_sent) = session.unwrap().offer(cluster, &[byte; ANSWER_LENGTH])
            && not_sent.is_retryable()
        {
            self.refused.set(byte.into());
            cluster.idle()?;
        }
        Ok(())
    }

    fn on_take_snapshot(&mut self, _cluster: &mut Cluster<'_>) -> Result<Snapshot, ServiceError> {
        Ok(Snapshot::InPieces(Box::new(std::iter::empty())))
    }
}

fn start() -> (Stage, Puppet) {
    let mut stage = Stage::new(1);
    stage.service = |counting| {
        Box::new(Wordy {
            refused: counting.count,
        })
    };
    stage.start_all();
    let client = Puppet::start(&mut stage);
    client.begin(vec![0]);
    assert_eq!(client.outcome(&mut stage).unwrap(), [0; ANSWER_LENGTH]);
    (stage, client)
}

/// Returns the number and the bytes of each record of kept answers in a member's latest snapshot.
fn kept_answers(stage: &Stage, member: usize) -> Vec<(i64, Vec<u8>)> {
    let messages = snapshot_messages(&stage.cluster.simulation, stage.cluster.host(member), 0);
    let records = messages.iter().flat_map(|it| AnswersRecord::decode(it));
    records.map(|it| (it.number, it.part.to_vec())).collect()
}

#[test]
fn all_members_keep_the_same_answers_although_the_leaders_offers_were_refused() {
    let (mut stage, client) = start();
    client.stop_polling_for(4 * MS);
    for byte in 1..=MESSAGES {
        client.offer(vec![byte]);
    }
    stage.cluster.run_for(50 * MS);
    stage.snapshot(&ALL);

    let leader = stage.cluster.observer.leader().unwrap();
    let refused = stage.count_of(leader);
    assert!(
        refused > i64::from(MESSAGES - KEPT),
        "only {refused} was refused"
    );
    let kept = kept_answers(&stage, leader);
    let length: usize = kept.iter().map(|(_, part)| part.len()).sum();
    assert_eq!(length, usize::from(KEPT) * (4 + ANSWER_LENGTH));
    assert!(ALL.iter().all(|it| kept_answers(&stage, *it) == kept));
}

#[test]
fn a_lost_rejection_is_repeated() {
    let (mut stage, client) = start();
    let leader = stage.cluster.observer.leader().unwrap();
    lose_egress(&mut stage);
    client.begin_and_commit(&mut stage, Vec::new());
    stage.kill(leader);
    stage.cluster.simulation.set_wire(None);
    match client.outcome(&mut stage) {
        Err(ClusterError::Unanswerable { detail }) => assert!(detail.ends_with("it is empty")),
        outcome => panic!("{outcome:?}"),
    }
}
