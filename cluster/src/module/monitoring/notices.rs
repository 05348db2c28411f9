//! One-line log messages about events that are not errors: which member leads, which members are
//! awaited, and what is being retried. Only a voter that stays silent causes a warning.

use std::{fmt, mem};

use taranis_runtime::log_limiter::LogLimiter;

use crate::{
    NOTICE,
    consensus::{
        ROUTINE_WAIT_NS,
        protocol::{Code, Reason},
    },
};

const SECOND_NS: i64 = 1_000_000_000;
/// How long an election may run before the member logs what it is waiting for.
const TIMEOUT_NS: i64 = 2 * SECOND_NS;
/// The interval at which an ongoing wait is logged again.
const AGAIN_NS: i64 = 30 * SECOND_NS;

/// Logs a member's notices, and tracks what it has already logged.
#[derive(Debug)]
pub(crate) struct Notices {
    own: i32,
    others: Vec<Other>,
    state: Code,
    leads: bool,
    /// The time at which the election began. `next_ns` is when the wait for the election is next
    /// logged.
    began_ns: i64,
    next_ns: i64,
    retries: LogLimiter,
    emit: fn(fmt::Arguments<'_>),
}

/// What a leader has observed of another member.
#[derive(Clone, Copy, Debug)]
struct Other {
    id: i32,
    /// The time at which this leader first looked for it.
    sought_ns: Option<i64>,
    /// The time at which its silence was logged, and that of the next warning.
    missed_ns: Option<(i64, i64)>,
}

impl Other {
    const fn new(id: i32) -> Self {
        Self {
            id,
            sought_ns: None,
            missed_ns: None,
        }
    }
}

impl Notices {
    pub(crate) fn new(own: i32, members: &[i32], now_ns: i64) -> Self {
        let others = members.iter().filter(|id| **id != own);
        Self {
            own,
            others: others.copied().map(Other::new).collect(),
            state: Code::Init,
            leads: false,
            began_ns: now_ns,
            next_ns: now_ns.saturating_add(TIMEOUT_NS),
            retries: LogLimiter::default(),
            emit: |line| tracing::info!(target: NOTICE, "{line}"),
        }
    }

    pub(crate) fn set_members(&mut self, members: &[i32]) {
        let known = |id: i32| self.others.iter().find(|it| it.id == id).copied();
        let others = members.iter().filter(|id| **id != self.own);
        self.others = others
            .map(|id| known(*id).unwrap_or_else(|| Other::new(*id)))
            .collect();
    }

    pub(crate) fn on_elected(&mut self, leader: i32, term: i64) {
        let own = self.own;
        self.leads = leader == own;
        if self.leads {
            (self.emit)(format_args!("member {own} leads in term {term}"));
        } else {
            (self.emit)(format_args!(
                "member {own} follows member {leader} in term {term}"
            ));
        }
    }

    pub(crate) fn on_enter(&mut self, now_ns: i64, to: Code, reason: Reason) {
        let (own, from) = (self.own, mem::replace(&mut self.state, to));
        let is_in_vain =
            reason.is_failure() || matches!(reason, Reason::Refused | Reason::BallotTimeout);
        if from == Code::Closed {
            self.leads = false;
            self.others
                .iter_mut()
                .for_each(|it| *it = Other::new(it.id));
            (self.began_ns, self.next_ns) = (now_ns, now_ns.saturating_add(TIMEOUT_NS));
            (self.emit)(format_args!(
                "member {own} begins an election: {}",
                reason.text()
            ));
        } else if is_in_vain {
            self.on_retry(
                now_ns,
                &format!("the election, after {} ({})", from.name(), reason.text()),
            );
        }
    }

    pub(crate) fn on_retry(&mut self, now_ns: i64, what: &str) {
        if let Some(again) = self.retries.admit(what, now_ns) {
            (self.emit)(format_args!(
                "member {} tries again: {what}{again}",
                self.own
            ));
        }
    }

    /// Logs which members a leader misses. `is_there` returns whether a member has sent a message within
    /// `timeout_ns`. One that has never been heard gets that long too.
    pub(crate) fn look_as_leader(
        &mut self,
        now_ns: i64,
        timeout_ns: i64,
        is_there: impl Fn(i32) -> bool,
        is_voter: impl Fn(i32) -> bool,
    ) {
        let own = self.own;
        for other in self.others.iter_mut().filter(|_| self.leads) {
            let (id, sought_ns) = (other.id, *other.sought_ns.get_or_insert(now_ns));
            match (&mut other.missed_ns, is_there(id)) {
                (None, false) if now_ns - sought_ns >= timeout_ns => {
                    other.missed_ns = Some((now_ns, now_ns + ROUTINE_WAIT_NS));
                    (self.emit)(format_args!(
                        "member {own} goes on without member {id}, which is silent"
                    ));
                }
                (Some((since_ns, due_ns)), false) if now_ns >= *due_ns && is_voter(id) => {
                    *due_ns = now_ns + AGAIN_NS;
                    tracing::warn!(
                        "member {own} has not heard member {id} for {} s, so the cluster survives \
                         fewer failures; start that member, or replace it",
                        (now_ns - *since_ns + timeout_ns) / SECOND_NS
                    );
                }
                (Some(_), true) => {
                    other.missed_ns = None;
                    (self.emit)(format_args!("member {own} hears member {id} again"));
                }
                _ => {}
            }
        }
    }

    /// Logs whom an election waits for. `is_there` returns whether a member has recently sent a message.
    pub(crate) fn look(&mut self, now_ns: i64, is_there: impl Fn(i32) -> bool) {
        let own = self.own;
        if !self.leads && self.state != Code::Closed && now_ns >= self.next_ns {
            self.next_ns = now_ns.saturating_add(AGAIN_NS);
            let (seconds, state) = ((now_ns - self.began_ns) / SECOND_NS, self.state.name());
            let whom = self.awaited(is_there);
            (self.emit)(format_args!(
                "member {own} waits for {whom}: in an election for {seconds} s, now in {state}"
            ));
        }
    }

    fn awaited(&self, is_there: impl Fn(i32) -> bool) -> String {
        let silent = self.others.iter().filter(|it| !is_there(it.id));
        let silent: Vec<_> = silent.map(|it| format!("member {}", it.id)).collect();
        match self.state {
            Code::Init | Code::LeaderReplay | Code::LeaderInit | Code::FollowerReplay => {
                "its archive and services".to_owned()
            }
            Code::FollowerBallot => "the member it has voted for".to_owned(),
            Code::Canvass
            | Code::Nominate
            | Code::CandidateBallot
            | Code::LeaderLogReplication
            | Code::LeaderReady => {
                if silent.is_empty() {
                    "a majority".to_owned()
                } else {
                    silent.join(" and ")
                }
            }
            _ => "its leader's log".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    thread_local! {
        static LINES: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    }

    #[test]
    fn each_event_is_logged_once_however_often_the_state_is_polled() {
        let mut notices = Notices::new(0, &[0, 1, 2], 0);
        notices.emit = |line| LINES.with_borrow_mut(|lines| lines.push(line.to_string()));
        for second in 0..100 {
            let now_ns = second * SECOND_NS;
            match second {
                0 => notices.on_enter(now_ns, Code::Canvass, Reason::Cleaned),
                35..38 => {
                    notices.on_enter(now_ns, Code::CandidateBallot, Reason::Standing);
                    notices.on_enter(now_ns, Code::Canvass, Reason::BallotTimeout);
                }
                40 | 61 => {
                    notices.on_enter(now_ns, Code::Closed, Reason::Ready);
                    notices.on_elected(i32::from(second == 61), second);
                }
                60 => notices.on_enter(now_ns, Code::Init, Reason::HandedOver),
                _ => {}
            }
            let is_there = |id| (25 * i64::from(id)..70).contains(&second);
            notices.look(now_ns, is_there);
            notices.look_as_leader(now_ns, 3 * SECOND_NS, is_there, |_| true);
        }
        assert_eq!(
            LINES.take(),
            [
                "member 0 waits for member 1 and member 2: in an election for 2 s, now in CANVASS",
                "member 0 waits for member 2: in an election for 32 s, now in CANVASS",
                "member 0 tries again: the election, after CANDIDATE_BALLOT (ballot timeout)",
                "member 0 leads in term 40",
                "member 0 goes on without member 2, which is silent",
                "member 0 hears member 2 again",
                "member 0 begins an election: leadership handed over",
                "member 0 follows member 1 in term 61",
            ]
        );
    }
}
