//! Socket busy polling, with which the kernel polls a network card's queue on the receiving thread
//! instead of waiting for the card's interrupt.
//!
//! The kernel polls in two places. A receive that finds its socket empty polls once, if the socket has
//! `SO_BUSY_POLL` (`__skb_recv_udp`). A wait in a ring polls until the duration has passed
//! (`io_cqring_wait`).

use std::{
    io,
    sync::{Arc, Once},
    time::Duration,
};

use super::{
    net::{NetOp, NetOut},
    socket::Interest,
};

/// How long the kernel polls. The default leaves the system's settings in effect.
#[derive(Clone, Debug, Default)]
pub(crate) struct BusyPoll(Option<(u32, Arc<Once>)>);

impl BusyPoll {
    pub(super) fn new(duration: Duration) -> Self {
        let micros = u32::try_from(duration.as_nanos().div_ceil(1_000)).unwrap_or(u32::MAX);
        Self((micros > 0).then(|| (micros, Arc::new(Once::new()))))
    }

    /// Returns whether a backend receives from every socket in every cycle, and not only from the ready ones.
    ///
    /// A thread that spins never waits in its ring, and neither an armed multishot receive nor
    /// `epoll_wait` follows `SO_BUSY_POLL`. It therefore polls the card only if it receives from empty
    /// sockets. A thread that parks in a ring still arms its receives.
    pub(super) const fn tries_all_sockets(&self) -> bool {
        self.0.is_some()
    }

    /// Enables busy polling on the receiving sockets that an agent is about to adopt.
    #[inline]
    pub(super) fn apply_to_adopted(&self, net: &NetOut) {
        if self.0.is_none() {
            return;
        }
        for op in &net.staged {
            if let NetOp::Adopt {
                token,
                interest: Interest::Receive,
                ..
            } = op
            {
                self.apply("a socket", |micros| token.set_busy_poll(micros));
            }
        }
    }

    /// Calls `enable` with the duration in microseconds. Only the first refusal of a node is logged.
    pub(super) fn apply(&self, what: &str, enable: impl FnOnce(u32) -> io::Result<()>) {
        if let Some((micros, warning)) = &self.0
            && let Err(error) = enable(*micros)
        {
            warning.call_once(|| {
                tracing::warn!(
                    "the kernel refuses busy polling of {micros} µs for {what}: {error}; it needs \
                     CONFIG_NET_RX_BUSY_POLL, CAP_NET_ADMIN before Linux 6.4, and Linux 6.9 for io_uring"
                );
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use socket2::SockRef;

    use super::*;
    use crate::{
        cycle::Rng,
        io::{
            AgentId, BackendChoice, Backends, IoQueues, Socket, SocketOptions, plain::bind::bind,
            socket::SocketSource, uring::RingSizes,
        },
        mem::RegionMapper,
        testing::skip,
    };

    /// Returns the work of a duty cycle with three empty sockets: its ring entries, or with the plain
    /// backend its system calls.
    fn work_of_idle_cycle(choice: BackendChoice, busy_poll: Duration) -> u64 {
        let backends = Backends::choose(choice).unwrap().busy_polling(busy_poll);
        let mut backend = backends.maker(RegionMapper::of_files(), None).unwrap()();
        let mut queues = IoQueues::of(AgentId::default(), RegionMapper::of_files(), Rng::new());
        for _ in 0..3 {
            let token = bind((Ipv4Addr::LOCALHOST, 0).into(), &SocketOptions::UNICAST).unwrap();
            Socket::adopt(&mut queues.net, token, Interest::Receive).unwrap();
        }
        backend.submit(&mut queues);
        let [_, before, after] = [(); 3].map(|()| {
            backend.collect();
            backend.work()
        });
        match choice {
            BackendChoice::Plain => after.system_calls - before.system_calls,
            _ => after.ring_entries - before.ring_entries,
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "binds sockets")]
    fn a_spinning_thread_receives_from_empty_sockets_only_to_poll_the_card() {
        let of = |choice| [0, 50].map(|it| work_of_idle_cycle(choice, Duration::from_micros(it)));
        assert_eq!(of(BackendChoice::Plain), [1, 3]);
        if skip::ring(RingSizes::default()).is_some() {
            assert_eq!(of(BackendChoice::Ring), [0, 3]);
        }
    }

    #[test]
    #[cfg_attr(miri, ignore = "binds sockets")]
    fn only_receiving_sockets_poll_and_for_whole_microseconds() {
        let mut queues = IoQueues::of(AgentId::default(), RegionMapper::of_files(), Rng::new());
        let sockets = [Interest::Receive, Interest::SendOnly].map(|interest| {
            let token = bind((Ipv4Addr::LOCALHOST, 0).into(), &SocketOptions::UNICAST).unwrap();
            let SocketSource::Os(fd) = &token.source else {
                panic!("the socket is real");
            };
            let socket = fd.try_clone().unwrap();
            Socket::adopt(&mut queues.net, token, interest).unwrap();
            socket
        });
        let micros = || {
            sockets
                .each_ref()
                .map(|it| SockRef::from(it).busy_poll().ok())
        };
        let before = micros();
        let busy_poll = BusyPoll::new(Duration::from_nanos(49_001));
        busy_poll.apply_to_adopted(&queues.net);
        let is_refused = busy_poll
            .0
            .is_some_and(|(_, warning)| warning.is_completed());
        let receiving = if is_refused { before[0] } else { Some(50) };
        assert_eq!(micros(), [receiving, before[1]]);
    }
}
