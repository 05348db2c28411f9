//! A UDP relay between two drivers that drops datagrams pseudo-randomly.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "real sockets between real processes, on threads of their own"
)]

use std::{
    net::{SocketAddr, UdpSocket},
    sync::{Arc, Mutex, PoisonError},
    thread::{self, JoinHandle},
    time::Duration,
};

use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};

/// A relay that forwards datagrams to a receiver, and the receiver's replies to the most recent
/// sender. It drops some datagrams in both directions.
pub(crate) struct Relay {
    /// The address to which the sender should send.
    pub(crate) address: SocketAddr,
    stop: Option<Sender<()>>,
    threads: Vec<JoinHandle<u64>>,
}

impl Relay {
    pub(crate) fn start(receiver: SocketAddr, lost_of_hundred: u32, seed: u64) -> Self {
        let bind = || {
            let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
            socket
                .set_read_timeout(Some(Duration::from_millis(20)))
                .unwrap();
            Arc::new(socket)
        };
        let (front, back) = (bind(), bind());
        let address = front.local_addr().unwrap();
        let sender = Arc::new(Mutex::new(None));
        let (stop, stopped) = bounded(1);
        let there = {
            let (from, to, sender) = (Arc::clone(&front), Arc::clone(&back), Arc::clone(&sender));
            let mut way = RelayDirection::new(from, to, stopped.clone(), lost_of_hundred, seed);
            thread::spawn(move || {
                way.run(|source| {
                    *sender.lock().unwrap_or_else(PoisonError::into_inner) = Some(source);
                    Some(receiver)
                })
            })
        };
        let mut way = RelayDirection::new(back, front, stopped, lost_of_hundred, !seed);
        let back_again = thread::spawn(move || {
            way.run(|_| *sender.lock().unwrap_or_else(PoisonError::into_inner))
        });
        Self {
            address,
            stop: Some(stop),
            threads: vec![there, back_again],
        }
    }

    /// Stops the relay, and returns the number of datagrams that it dropped.
    pub(crate) fn end(mut self) -> u64 {
        self.stop = None;
        let threads = self.threads.drain(..);
        threads.map(|thread| thread.join().unwrap()).sum()
    }
}

/// One direction of the relay.
struct RelayDirection {
    from: Arc<UdpSocket>,
    to: Arc<UdpSocket>,
    stopped: Receiver<()>,
    lost_of_hundred: u32,
    rng: fastrand::Rng,
}

impl RelayDirection {
    fn new(
        from: Arc<UdpSocket>,
        to: Arc<UdpSocket>,
        stopped: Receiver<()>,
        lost_of_hundred: u32,
        seed: u64,
    ) -> Self {
        let rng = fastrand::Rng::with_seed(seed);
        Self {
            from,
            to,
            stopped,
            lost_of_hundred,
            rng,
        }
    }

    fn run(&mut self, mut target: impl FnMut(SocketAddr) -> Option<SocketAddr>) -> u64 {
        let mut buffer = vec![0; 65_536];
        let mut lost = 0;
        while self.stopped.try_recv() != Err(TryRecvError::Disconnected) {
            // An error is either the read timeout for checking `stopped`, or caused by an earlier
            // send.
            let Ok((length, source)) = self.from.recv_from(&mut buffer) else {
                continue;
            };
            let Some(target) = target(source) else {
                continue;
            };
            if self.rng.u32(..100) < self.lost_of_hundred {
                lost += 1;
            } else {
                // A failed send is just another lost datagram.
                let _ = self.to.send_to(&buffer[..length], target);
            }
        }
        lost
    }
}
