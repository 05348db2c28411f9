//! Compares the live copy with what the members have committed. A source that is cut off from the other
//! members keeps its replay open, and looks like that of an idle cluster (09 §18).

/// What a member has said about its log.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) endpoint: String,
    pub(super) term: i64,
    /// A position up to which it has committed the log.
    pub(super) committed: i64,
}

/// What the backup knows about the progress of its copy and of the cluster, whatever its source is.
#[derive(Debug, Default)]
pub(super) struct Watch {
    recorded: i64,
    /// When the copy last grew, or began to follow a source.
    progress_ns: i64,
    /// When it last did either, or its source answered a query.
    source_heard_ns: i64,
    /// The report of the member that has come furthest.
    furthest: Report,
    /// A reported position that the copy has not reached, and when it was reported.
    goal: Option<(i64, i64)>,
    /// Whether the copy has reached a reported position since this process began.
    has_caught_up: bool,
}

/// Why the backup cannot rely on its source.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    /// For this time, the copy has not grown although the member at this endpoint has more.
    Behind(i64, String),
    /// For this time, the source has neither supplied nor answered anything.
    Silent(i64),
}

impl Watch {
    /// Gives a source that is followed from now on its whole time.
    pub(super) const fn on_following(&mut self, now_ns: i64) {
        (self.progress_ns, self.source_heard_ns) = (now_ns, now_ns);
    }

    pub(super) fn on_recorded(&mut self, position: i64, now_ns: i64) {
        if std::mem::replace(&mut self.recorded, position) != position {
            self.on_following(now_ns);
        }
        self.has_caught_up |= self.goal.take_if(|(goal, _)| *goal <= position).is_some();
    }

    /// A cluster can go back, by a restore or a loss of data. A later term and a member's own later
    /// report therefore count even if they have less.
    pub(super) fn on_report(&mut self, report: Report, now_ns: i64) {
        let rank = |it: &Report| (it.term, it.committed);
        if rank(&report) >= rank(&self.furthest) || report.endpoint == self.furthest.endpoint {
            self.furthest = report;
        }
        let committed = self.furthest.committed;
        let (goal, since_ns) = self.goal.unwrap_or((committed, now_ns));
        self.goal = Some((goal.min(committed), since_ns)).filter(|it| it.0 > self.recorded);
        self.has_caught_up |= self.goal.is_none();
    }

    pub(super) const fn on_source_heard(&mut self, now_ns: i64) {
        self.source_heard_ns = now_ns;
    }

    /// Returns the committed bytes that the copy lacks. Once it has caught up, that is 0 unless it has lacked some
    /// for `timeout_ns`.
    pub(super) fn lag(&self, timeout_ns: i64, now_ns: i64) -> i64 {
        let is_late =
            (self.goal).is_some_and(|(_, ns)| !self.has_caught_up || now_ns - ns > timeout_ns);
        i64::from(is_late) * self.furthest.committed.saturating_sub(self.recorded)
    }

    /// `round_ns` is the longest time between two queries to one member.
    pub(super) fn doubt(&self, timeout_ns: i64, round_ns: i64, now_ns: i64) -> Option<Doubt> {
        let still_ns = (self.goal).map_or(0, |(_, ns)| now_ns - ns.max(self.progress_ns));
        let silent_ns = now_ns - self.source_heard_ns;
        if still_ns > timeout_ns {
            Some(Doubt::Behind(still_ns, self.furthest.endpoint.clone()))
        } else {
            (silent_ns > timeout_ns.saturating_add(round_ns)).then_some(Doubt::Silent(silent_ns))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: i64 = 10;
    const ROUND: i64 = 30;

    fn report(endpoint: &str, term: i64, committed: i64) -> Report {
        Report {
            endpoint: endpoint.to_owned(),
            term,
            committed,
        }
    }

    #[test]
    fn the_lag_outlasts_a_change_of_the_source_but_not_the_loss_of_the_data() {
        for (later, lag) in [
            (report("b:1", 1, 64), 36),
            (report("b:1", 2, 64), 0),
            (report("a:1", 0, 64), 0),
        ] {
            let mut watch = Watch::default();
            watch.on_recorded(64, 0);
            watch.on_report(report("a:1", 1, 100), 0);
            watch.on_following(20);
            watch.on_report(later, 20);
            assert_eq!(watch.lag(TIMEOUT, 21), lag);
            assert_eq!(watch.doubt(TIMEOUT, ROUND, 21), None);
        }
    }

    #[test]
    fn a_copy_that_has_never_caught_up_lags_at_once() {
        let mut watch = Watch::default();
        watch.on_recorded(64, 0);
        watch.on_report(report("a:1", 0, 100), 0);
        assert_eq!(watch.lag(TIMEOUT, 0), 36);
        watch.on_recorded(100, 1);
        watch.on_report(report("a:1", 0, 200), 2);
        assert_eq!(watch.lag(TIMEOUT, 2), 0);
    }

    #[test]
    fn a_copy_that_grows_too_slowly_lags_but_keeps_its_source() {
        let mut watch = Watch::default();
        watch.on_report(report("a:1", 0, 0), 0);
        for now in 1..=20 {
            watch.on_report(report("a:1", 0, 1_000 + now), now);
            watch.on_recorded(now, now);
            assert_eq!(watch.doubt(TIMEOUT, ROUND, now), None);
            assert_eq!(watch.lag(TIMEOUT, now), if now > 11 { 1_000 } else { 0 });
        }
        let behind = Doubt::Behind(11, "a:1".to_owned());
        assert_eq!(watch.doubt(TIMEOUT, ROUND, 31), Some(behind));
        watch.on_recorded(1_020, 32);
        assert_eq!(watch.lag(TIMEOUT, 32), 0);
    }

    #[test]
    fn the_first_entry_after_an_idle_time_may_take_the_whole_timeout() {
        let mut watch = Watch::default();
        watch.on_recorded(64, 0);
        watch.on_source_heard(100);
        watch.on_report(report("a:1", 0, 128), 100);
        assert_eq!(watch.doubt(TIMEOUT, ROUND, 110), None);
        watch.on_recorded(128, 110);
        assert_eq!(watch.doubt(TIMEOUT, ROUND, 150), None);
        assert_eq!(watch.doubt(TIMEOUT, ROUND, 151), Some(Doubt::Silent(41)));
    }
}
