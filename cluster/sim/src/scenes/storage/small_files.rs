//! Damage to the small files of all members at once (08 §2.8).

use super::*;

#[test]
fn members_whose_small_files_are_all_damaged_keep_their_logs() {
    let (mut stage, _) = Stage::new(1).started();
    let damages: [fn(&mut [u8]); 2] = [|file| file[16] ^= 64, |file| file.fill(0)];
    for (damage, total) in damages.into_iter().zip([5, 10]) {
        stage.call(5);
        stage.kill_each(0..3);
        for member in 0..3 {
            let entries = stage.entries(member);
            for name in ["recording.log", "node-state.dat", "member-record.dat"] {
                let path = data("cluster").join(name);
                let mut file = stage.read_file(member, &path).unwrap();
                damage(&mut file);
                stage.write_file(member, &path, &file);
            }
            stage.start(member);
            assert_eq!(stage.entries(member), entries);
        }
        stage.until("they have all messages", |stage| {
            stage.leader().is_some() && (0..3).all(|it| stage.count_of(it) == total)
        });
    }
}

#[test]
fn a_vote_outlasts_a_lost_write_of_any_file_that_stores_it() {
    let path = data("cluster/node-state.dat");
    let term_of = |stage: &Stage, member| {
        let file = stage.read_file(member, &path).unwrap();
        i64::from_le_bytes(*file[24..].first_chunk().unwrap())
    };
    let mut stage = Stage::new(1);
    stage.start_all();
    let records = ["cluster", "archive"].map(|it| data(it).join("member-record.dat"));
    for lost in [&path, &records[0], &records[1]] {
        let leader = stage.settle();
        let (voter, before) = ((leader + 1) % 3, term_of(&stage, leader));
        let old = stage.read_file(voter, lost).unwrap();
        stage.kill(leader);
        stage.await_leader();
        stage.kill(voter);
        let voted = term_of(&stage, voter);
        assert!(voted > before);
        stage.write_file(voter, lost, &old);
        stage.start(voter);
        assert_eq!(term_of(&stage, voter), voted);
        stage.start(leader);
    }
}
