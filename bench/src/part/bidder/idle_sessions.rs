//! Cluster sessions that only stay open.

use std::{collections::VecDeque, mem};

use taranis_cluster::client::{ClusterContext, ClusterSession, Connect};
use taranis_runtime::clock::Now;
use taranis_transport::client::Aeron;

use super::KEEP_ALIVE_NS;
use crate::error::BenchError;

/// The number of sessions that are opened at once.
const CONNECTS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct IdleSessions {
    connects: Vec<Connect>,
    /// Each session with the time of its last keep-alive, oldest first.
    open: VecDeque<(i64, ClusterSession)>,
}

impl IdleSessions {
    /// Goes on opening sessions, and returns whether `count` are open.
    pub(super) fn grow_to(
        &mut self,
        count: usize,
        context: &ClusterContext,
        aeron: &Aeron,
        now: Now,
    ) -> Result<bool, BenchError> {
        if self.connects.len() < CONNECTS_MAX.min(count.saturating_sub(self.open.len())) {
            self.connects.push(Connect::new(context.clone(), now)?);
        }
        for mut connect in mem::take(&mut self.connects) {
            match connect.poll(aeron, now)? {
                Some(session) => self.open.push_back((now.mono_ns, session)),
                None => self.connects.push(connect),
            }
        }
        Ok(self.open.len() >= count)
    }

    /// Sends the keep-alives that are due, and fails if a session has ended.
    pub(super) fn keep_alive(&mut self, now: Now) -> Result<(), BenchError> {
        while let Some((sent_ns, session)) = self.open.front_mut()
            && now.mono_ns - *sent_ns > KEEP_ALIVE_NS
        {
            session.poll(now, |_| {})?;
            // After back pressure, the next one is still in time.
            let _ = session.keep_alive(now);
            *sent_ns = now.mono_ns;
            self.open.rotate_left(1);
        }
        Ok(())
    }
}
