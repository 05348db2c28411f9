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
            for name in ["recording.log", "node-state.dat", "cluster-identity.txt"] {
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
