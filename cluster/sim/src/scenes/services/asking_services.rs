//! Tests of the timers and cluster messages that services request (09 §8, §9), in cases where the
//! timing of a node's threads matters.

use super::*;

/// Starts members with one service each.
fn start<S: ClusteredService + 'static>(
    members: usize,
    mut service: impl FnMut() -> S,
) -> SimCluster {
    let mut cluster = SimCluster::new(configs::world(5), members);
    for member in 0..members {
        let settings = configs::node(&configs::members(members), member, ThreadingMode::Dedicated);
        cluster.start(member, &settings, service());
    }
    cluster
}

/// Schedules a new timer whenever one fires, and reports how late each one fired.
struct Ticking {
    deadline: i64,
    late: Sender<i64>,
}

impl Ticking {
    fn next(&mut self, cluster: &mut Cluster<'_>) -> Handled {
        self.deadline = cluster.time() + 37;
        cluster.schedule_timer(1, self.deadline)?;
        Ok(())
    }
}

impl ClusteredService for Ticking {
    ignore_messages!();

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Handled {
        self.next(cluster)
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, _: i64, timestamp: i64) -> Handled {
        self.late.send(timestamp - self.deadline)?;
        self.next(cluster)
    }
}

/// Timers must fire exactly on time, although nothing else wakes the consensus module's thread at
/// their deadlines.
#[test]
fn a_thread_that_has_nothing_to_do_wakes_for_the_next_timer() {
    let (late, late_receiver): (_, Receiver<i64>) = channel();
    let mut cluster = start(1, || Ticking {
        deadline: 0,
        late: late.clone(),
    });
    cluster.run_for(10 * SECOND_NS);
    let late: Vec<i64> = late_receiver.try_iter().collect();
    assert!(late.len() > 100, "{}", late.len());
    assert!(late.iter().all(|late| *late == 0), "{late:?}");
}

/// A deliberately faulty service, which sends a message to the cluster only when its member is the
/// leader.
struct Selfish;

impl ClusteredService for Selfish {
    ignore_messages!();

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Handled {
        if cluster.role() == Role::Leader {
            cluster.offer(b"mine")?;
        }
        Ok(())
    }
}

/// The messages of a service that sends only on the leader would be lost at failover, with no
/// indication of the cause. The other members must therefore report it.
#[test]
fn a_service_that_sends_only_where_it_leads_is_named_by_the_others() {
    let messages = Messages::capture();
    let mut cluster = start(3, || Selfish);
    cluster.watch(10 * MS, 20 * SECOND_NS, |it| it.leader().is_some());
    cluster.run_for(SECOND_NS);
    let leader = cluster.leader().unwrap();
    for member in 0..3 {
        let text = format!("consensus-module-0-{member}: service=0 has not sent 1 messages");
        assert_eq!(
            messages.count(None, &text),
            usize::from(member != leader),
            "member {member}"
        );
    }
}
