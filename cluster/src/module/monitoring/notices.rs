//! One-line log messages about events that are not errors: which member leads, which members are
//! awaited, and what is being retried.

use std::{fmt, mem};

use taranis_runtime::log_limiter::LogLimiter;

use crate::{
    NOTICE,
    consensus::protocol::{Code, Reason},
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
    /// Each other member's id, and whether this leader has logged that the member is silent.
    others: Vec<(i32, bool)>,
    state: Code,
    leads: bool,
    /// The time at which the election began. `next_ns` is when the wait for the election is next
    /// logged.
    began_ns: i64,
    next_ns: i64,
    retries: LogLimiter,
    emit: fn(fmt::Arguments<'_>),
}

impl Notices {
    pub(crate) fn new(own: i32, members: &[i32], now_ns: i64) -> Self {
        let others = members.iter().filter(|id| **id != own);
        Self {
            own,
            others: others.map(|id| (*id, false)).collect(),
            state: Code::Init,
            leads: false,
            began_ns: now_ns,
            next_ns: now_ns.saturating_add(TIMEOUT_NS),
            retries: LogLimiter::default(),
            emit: |line| tracing::info!(target: NOTICE, "{line}"),
        }
    }

    pub(crate) fn set_members(&mut self, members: &[i32]) {
        let was_missed = |id: i32| self.others.contains(&(id, true));
        let others = members.iter().filter(|id| **id != self.own);
        self.others = others.map(|id| (*id, was_missed(*id))).collect();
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
            self.others.iter_mut().for_each(|other| other.1 = false);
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

    /// Logs which members are missing. `is_there` returns whether a member has recently sent a
    /// message.
    pub(crate) fn look(&mut self, now_ns: i64, is_there: impl Fn(i32) -> bool) {
        let own = self.own;
        if self.leads {
            for (id, is_missed) in &mut self.others {
                match (mem::replace(is_missed, !is_there(*id)), *is_missed) {
                    (false, true) => (self.emit)(format_args!(
                        "member {own} goes on without member {id}, which is silent"
                    )),
                    (true, false) => {
                        (self.emit)(format_args!("member {own} hears member {id} again"))
                    }
                    _ => {}
                }
            }
        } else if self.state != Code::Closed && now_ns >= self.next_ns {
            self.next_ns = now_ns.saturating_add(AGAIN_NS);
            let (seconds, state) = ((now_ns - self.began_ns) / SECOND_NS, self.state.name());
            let whom = self.awaited(is_there);
            (self.emit)(format_args!(
                "member {own} waits for {whom}: in an election for {seconds} s, now in {state}"
            ));
        }
    }

    fn awaited(&self, is_there: impl Fn(i32) -> bool) -> String {
        let silent = self.others.iter().filter(|(id, _)| !is_there(*id));
        let silent: Vec<_> = silent.map(|(id, _)| format!("member {id}")).collect();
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
            notices.look(now_ns, |id| (25 * i64::from(id)..70).contains(&second));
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
