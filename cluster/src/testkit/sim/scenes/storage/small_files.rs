//! Damage to the small files of all members at once (08 §2.8).

use std::path::Path;

use crate::testkit::sim::{configs::DATA_DIR, scenes::fixtures::stage::Stage};

#[test]
fn members_whose_small_files_are_all_damaged_keep_their_logs() {
    let mut stage = Stage::new(1);
    stage.start_all();
    let damages: [fn(&mut [u8]); 2] = [|file| file[16] ^= 64, |file| file.fill(0)];
    for (damage, total) in damages.into_iter().zip([5, 10]) {
        stage.call(5);
        (0..3).for_each(|member| stage.kill(member));
        for member in 0..3 {
            let (host, entries) = (stage.cluster.host(member), stage.entries(member));
            for name in ["recording.log", "node-state.dat", "cluster-identity.txt"] {
                let path = Path::new(DATA_DIR).join("cluster").join(name);
                let simulation = &mut stage.cluster.simulation;
                let mut file = simulation.read_file(host, &path).unwrap();
                damage(&mut file);
                simulation.write_file(host, &path, &file).unwrap();
            }
            stage.start(member);
            assert_eq!(stage.entries(member), entries);
        }
        stage.until("they have all messages", |stage| {
            stage.cluster.observer.leader().is_some()
                && (0..3).all(|it| stage.count_of(it) == total)
        });
    }
}
