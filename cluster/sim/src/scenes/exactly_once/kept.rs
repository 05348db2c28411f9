//! The answers that the containers keep for exactly-once clients.

use super::*;

const ANSWER_LENGTH: usize = 3_000;
/// Enough messages for their answers to fill the egress of a client that does not read.
const MESSAGES: u8 = 30;
const KEPT: u8 = 16;

/// Answers a message of one byte with many such bytes, and rejects an empty one.
/// Its count is the last message whose answer was refused at first.
fn wordy(mut counting: Counting) -> Service {
    counting.pieces = 0;
    handling(counting, |inner, cluster, session, _, message| {
        let byte = *message
            .first()
            .ok_or_else(|| Rejection::new("it is empty"))?;
        while let Err(not_sent) = session.unwrap().offer(cluster, &[byte; ANSWER_LENGTH])
            && not_sent.is_retryable()
        {
            inner.count.set(byte.into());
            cluster.idle()?;
        }
        Ok(())
    })
}

fn start() -> (Stage, Puppet) {
    let (mut stage, _) = Stage::with_service(wordy).started();
    let client = Puppet::start(&mut stage);
    client.begin(vec![0]);
    assert_eq!(client.outcome(&mut stage).unwrap(), [0; ANSWER_LENGTH]);
    (stage, client)
}

/// Returns the number and the bytes of each record of kept answers in a member's latest snapshot.
fn kept_answers(stage: &Stage, member: usize) -> Vec<(i64, Vec<u8>)> {
    let messages = snapshot_messages(stage, member, 0);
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
    stage.run_for(50 * MS);
    stage.snapshot(&ALL);

    let leader = stage.leader().unwrap();
    let refused = stage.count_of(leader);
    let dropped = i64::from(MESSAGES - KEPT);
    assert!(refused > dropped, "only {refused} was refused");
    let kept = kept_answers(&stage, leader);
    let length: usize = kept.iter().map(|(_, part)| part.len()).sum();
    assert_eq!(length, usize::from(KEPT) * (4 + ANSWER_LENGTH));
    assert!(ALL.iter().all(|it| kept_answers(&stage, *it) == kept));
}

#[test]
fn a_lost_rejection_is_repeated() {
    let (mut stage, client) = start();
    let leader = stage.leader().unwrap();
    stage.lose_egress();
    client.begin_and_commit(&mut stage, Vec::new());
    stage.kill(leader);
    stage.mend_wire();
    match client.outcome(&mut stage) {
        Err(ClusterError::Rejected { reason, .. }) => assert_eq!(reason, "it is empty"),
        outcome => panic!("{outcome:?}"),
    }
}
