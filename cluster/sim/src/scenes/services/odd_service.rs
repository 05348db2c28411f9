//! Tests of a non-deterministic service, such as one that depends on a hash map's iteration order.
//! The member that diverges must be reported and must stop.

use super::*;

const MEMBERS: usize = 3;
const PACE_MS: i64 = 100;
/// A deadline that is never reached.
const LATE: i64 = i64::MAX - 1;

/// A service that schedules a new timer whenever one fires. On the diverging member, it schedules
/// one extra timer unless the test gives it a state digest.
struct Clockwork {
    is_odd: bool,
    fired: i64,
    /// Computes the state digest that the service reports.
    digest: fn(&Self) -> Option<u64>,
}

impl ClusteredService for Clockwork {
    ignore_messages!();

    fn on_new_leadership_term_event(
        &mut self,
        cluster: &mut Cluster<'_>,
        _: &NewLeadershipTermEvent,
    ) -> Handled {
        cluster.schedule_timer(1, cluster.time() + PACE_MS)?;
        Ok(())
    }

    fn on_timer_event(&mut self, cluster: &mut Cluster<'_>, _: i64, timestamp: i64) -> Handled {
        self.fired += 1;
        cluster.schedule_timer(1, timestamp + PACE_MS)?;
        if self.is_odd && self.fired == 25 && (self.digest)(self).is_none() {
            cluster.schedule_timer(2, LATE)?;
        }
        Ok(())
    }

    fn digest(&self) -> Option<u64> {
        (self.digest)(self)
    }
}

/// Runs a cluster until the diverging member `odd` stops, and returns the reported errors.
fn faults_of(odd: usize, digest: fn(&Clockwork) -> Option<u64>) -> String {
    let mut cluster = SimCluster::new(configs::world(1), MEMBERS);
    let members = configs::members(MEMBERS);

    for member in 0..MEMBERS {
        let mut settings = configs::node(&members, member, ThreadingMode::Dedicated);
        settings.cluster.context.snapshot_interval = Nanos(0);
        settings.cluster.context.stop_diverged = StopDiverged::Always;

        let service = Clockwork {
            is_odd: member == odd,
            fired: 0,
            digest,
        };
        cluster.start(member, &settings, service);
    }

    cluster.watch(100 * MS, 30 * SECOND_NS, |it| !it.is_alive(odd));
    let others = (0..MEMBERS).filter(|member| *member != odd);
    assert!(others.into_iter().all(|member| cluster.is_alive(member)));
    let faults = cluster.simulation.take_faults();
    let texts: Vec<_> = faults.into_iter().map(|(_, text)| text).collect();
    texts.join("\n")
}

#[test]
fn a_member_whose_service_answers_differently_is_reported_and_stops() {
    for odd in 0..MEMBERS {
        let faults = faults_of(odd, |_| None);
        let expected = format!("service 0 of member {odd} differs from a majority");
        assert_contains(&faults, &[&expected, "its answers"]);
    }
}

#[test]
fn a_member_whose_state_differs_is_reported_and_stops_despite_equal_answers() {
    let digest = |service: &Clockwork| Some(u64::from(service.is_odd && service.fired > 25));
    let faults = faults_of(1, digest);
    let expected = "service 0 of member 1 differs from a majority";
    assert_contains(&faults, &[expected, "its state"]);
}
