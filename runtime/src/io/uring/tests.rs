//! Tests that need the backend's internals: full sockets, operations that never complete, and
//! agents that have finished.

use std::{
    fs,
    io::Write,
    net::{Ipv4Addr, SocketAddr},
    os::{
        fd::{AsRawFd, OwnedFd},
        unix::net::UnixDatagram,
    },
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use super::{RingBackend, RingSizes, provided::PROVIDED_BUFFERS};
use crate::{
    cycle::{Cycle, Rng},
    io::{
        Backend, BlockingOp, Durability, FileAccess, FileToken, Interest, IoQueues, Opening,
        Outcome, Socket, SocketOptions, SocketToken, Ticket,
        blocking::perform,
        completions,
        plain::{PlainBackend, bind::bind},
        socket::SocketSource,
        ticket::AgentId,
    },
    mem::{FileRegions, Pages, Region, RegionMapper, RegionSource},
    testing::skip,
};

const PAGE: usize = 4096;
const AGENT: AgentId = AgentId {
    slot: 3,
    generation: 0,
};

/// Returns a backend, or `None` if `io_uring` is unavailable.
fn ring() -> Option<RingBackend> {
    sized(RingSizes::default())
}

fn sized(sizes: RingSizes) -> Option<RingBackend> {
    let ring = skip::ring(sizes)?;
    Some(RingBackend::new(ring, RegionMapper::of_files(), None).unwrap())
}

fn plain() -> PlainBackend {
    PlainBackend::new(RegionMapper::of_files(), None)
}

fn queues(agent: AgentId) -> IoQueues {
    IoQueues::of(agent, RegionMapper::of_files(), Rng::with_seed(1))
}

/// Runs one duty cycle of an agent, and returns its completions and the result of `stage`.
fn turn<T>(
    backend: &mut dyn Backend,
    queues: &mut IoQueues,
    stage: impl FnOnce(&mut Cycle<'_>) -> T,
) -> (Vec<(Ticket, Outcome)>, T) {
    backend.collect();
    backend.deliver(queues);
    let completions = completions::drain(&mut queues.mail);
    let completions = completions
        .map(|done| (done.ticket, done.outcome))
        .collect();
    let now = backend.now();
    let staged = stage(&mut queues.cycle(now, None));
    if !queues.is_empty() {
        backend.submit(queues);
    }
    (completions, staged)
}

fn path(test: &str) -> PathBuf {
    let thread = thread::current().id();
    let name = format!("taranis-{}-{thread:?}-{test}", std::process::id());
    // Use the test binary's directory, which is on a disk.
    std::env::current_exe().unwrap().with_file_name(name)
}

fn open(path: &Path, access: FileAccess, opening: Opening) -> FileToken {
    let path = path.to_owned();
    let blocking_op = BlockingOp::OpenFile {
        path,
        access,
        opening,
    };
    match perform(blocking_op) {
        Outcome::File(token) => token,
        other => panic!("{other:?}"),
    }
}

/// Opens a named pipe, from which a read blocks until the test writes to it.
fn pipe(path: &Path) -> FileToken {
    let name = std::ffi::CString::new(path.to_str().unwrap()).unwrap();
    // SAFETY: the name is a C string that outlives the call.
    assert_eq!(unsafe { libc::mkfifo(name.as_ptr(), 0o600) }, 0);
    let token = open(path, FileAccess::Buffered, Opening::Existing);
    fs::remove_file(path).unwrap();
    token
}

fn token(fd: OwnedFd) -> SocketToken {
    let local = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    SocketToken::new(SocketSource::Os(fd), local, SocketOptions::UNICAST)
}

fn udp() -> SocketToken {
    bind((Ipv4Addr::LOCALHOST, 0).into(), &SocketOptions::UNICAST).unwrap()
}

fn set_option(fd: &impl AsRawFd, option: libc::c_int, value: libc::c_int) {
    let len = size_of::<libc::c_int>() as libc::socklen_t;
    let value = (&raw const value).cast();
    // SAFETY: an open descriptor, and an int that outlives the call.
    let set = unsafe { libc::setsockopt(fd.as_raw_fd(), libc::SOL_SOCKET, option, value, len) };
    assert_eq!(set, 0);
}

/// Checks that no send overtakes a rejected one while another thread frees buffer space at random
/// times. A loopback UDP socket never fills up, so this uses a Unix socket, which does when its
/// peer stops reading.
fn nothing_overtakes_what_a_full_socket_refused(backend: &mut dyn Backend) {
    const TURNS: usize = 2_000;
    const SENDS: u32 = 32;
    let (ours, theirs) = UnixDatagram::pair().unwrap();
    set_option(&ours, libc::SO_SNDBUF, 1);
    let mut queues = queues(AGENT);
    let (_, socket) = turn(backend, &mut queues, |cycle| {
        let token = token(OwnedFd::from(ours));
        Socket::adopt(cycle.net, token, Interest::SendOnly).unwrap()
    });
    let done = AtomicBool::new(false);
    let (accepted, refusals, arrived) = thread::scope(|scope| {
        let reader = scope.spawn(|| read_all(&theirs, &done));
        // The guard stops the reader even if an assertion fails, because the scope joins it.
        let stop = StopReading(&done);
        let (mut next, mut refusals) = (0u32, 0);
        for _ in 0..TURNS {
            let (_, staged) = turn(backend, &mut queues, |cycle| {
                let mut send = |number: u32| {
                    let mut frame = [0; 300];
                    frame[..4].copy_from_slice(&number.to_le_bytes());
                    socket.send_copy(cycle.net, &frame, None).unwrap()
                };
                (next..next + SENDS).map(&mut send).collect::<Vec<_>>()
            });
            let (ends, ()) = turn(backend, &mut queues, |_| ());
            assert!(
                ends.iter().map(|(ticket, _)| ticket).eq(&staged),
                "in order, each once"
            );
            let sent = ends
                .iter()
                .take_while(|(_, end)| matches!(end, Outcome::Moved(300)));
            let sent = sent.count();
            for (_, end) in &ends[sent..] {
                assert!(
                    matches!(end, Outcome::Failed(failure) if failure.is_would_block()),
                    "{ends:?}"
                );
            }
            refusals += ends.len() - sent;
            next += sent as u32;
        }
        drop(stop);
        (next, refusals, reader.join().unwrap())
    });
    assert!(
        refusals > TURNS / 2,
        "the socket was full: {refusals} refusals"
    );
    assert!(
        arrived.into_iter().eq(0..accepted),
        "a prefix, without gaps"
    );
}

struct StopReading<'a>(&'a AtomicBool);

impl Drop for StopReading<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

fn read_all(from: &UnixDatagram, done: &AtomicBool) -> Vec<u32> {
    from.set_nonblocking(true).unwrap();
    let (mut arrived, mut frame) = (Vec::new(), [0; 300]);
    loop {
        let last = done.load(Ordering::Acquire);
        while from.recv(&mut frame).is_ok() {
            let number = frame[..4].try_into().unwrap();
            arrived.push(u32::from_le_bytes(number));
        }
        if last {
            return arrived;
        }
        std::hint::spin_loop();
    }
}

#[test]
fn nothing_overtakes_what_a_full_socket_refused_on_the_ring() {
    let Some(mut backend) = ring() else { return };
    nothing_overtakes_what_a_full_socket_refused(&mut backend);
}

#[test]
fn nothing_overtakes_what_a_full_socket_refused_with_plain_calls() {
    nothing_overtakes_what_a_full_socket_refused(&mut plain());
}

/// With checksums disabled, the kernel rejects segmented sends, as it does on some devices.
fn sends_segments_one_by_one_where_the_kernel_does_not(backend: &mut dyn Backend) {
    let (from, to) = (udp(), udp());
    let SocketSource::Os(fd) = &from.source else {
        panic!("the socket is the system's");
    };
    set_option(fd, libc::SO_NO_CHECK, 1);
    let address = Some(to.local_address());
    let mut queues = queues(AGENT);
    let region = Region::heap(10_000);
    let before = backend.work();
    let (_, staged) = turn(backend, &mut queues, |cycle| {
        let from = Socket::adopt(cycle.net, from, Interest::SendOnly).unwrap();
        Socket::adopt(cycle.net, to, Interest::Receive).unwrap();
        // Queue two reads first, so that a ring of four entries has no room for four linked sends.
        let path = path("front");
        let token = open(&path, FileAccess::Buffered, Opening::New { len: 8 });
        fs::remove_file(path).unwrap();
        let file = cycle.files.adopt(token).unwrap();
        for at in 0..2 {
            let span = region.span(9_000, 8).unwrap();
            cycle.files.read(file, span, at).unwrap();
        }
        let net = &mut cycle.net;
        let mut segments = |at, len| {
            region.write(at, &[at as u8; 1]).unwrap();
            let span = region.span(at, len).unwrap();
            from.send_segments(net, span, 100, address).unwrap()
        };
        let first = [segments(1, 250), segments(300, 300)];
        let small = from.send_copy(net, b"small", address).unwrap();
        let span = region.span(700, 150).unwrap();
        [
            first[0],
            first[1],
            small,
            from.send_segments(net, span, 100, address).unwrap(),
        ]
    });
    let mut lens = Vec::new();
    let mut ends = Vec::new();
    while lens.len() < 9 {
        backend.collect();
        backend.deliver(&mut queues);
        lens.extend(completions::datagrams(&queues.mail).map(|datagram| datagram.bytes.len()));
        ends.extend(completions::drain(&mut queues.mail).map(|done| (done.ticket, done.outcome)));
    }
    assert_eq!(lens, [100, 100, 50, 100, 100, 100, 5, 100, 50]);
    let sends = ends.iter().filter(|(ticket, _)| staged.contains(ticket));
    let moved = sends.map(|(ticket, end)| match end {
        Outcome::Moved(bytes) => (*ticket, *bytes),
        other => panic!("{other:?}"),
    });
    assert!(moved.eq(staged.into_iter().zip([250, 300, 5, 150])));
    assert_eq!(backend.work().datagrams_sent - before.datagrams_sent, 9);
}

#[test]
fn sends_segments_one_by_one_on_the_ring() {
    for entries in [RingSizes::default().entries, 4] {
        let sizes = RingSizes {
            entries,
            ..RingSizes::default()
        };
        let Some(mut backend) = sized(sizes) else {
            return;
        };
        sends_segments_one_by_one_where_the_kernel_does_not(&mut backend);
    }
}

#[test]
fn sends_segments_one_by_one_with_plain_calls() {
    sends_segments_one_by_one_where_the_kernel_does_not(&mut plain());
}

/// Runs duty cycles until all files are closed, and returns the completions that arrived.
fn until_files_are_closed(
    backend: &mut RingBackend,
    queues: &mut IoQueues,
) -> Vec<(Ticket, Outcome)> {
    let mut came = Vec::new();
    for _ in 0..50_000 {
        backend.park(1_000_000);
        came.extend(turn(backend, queues, |_| ()).0);
        if backend.shared.files.is_empty() {
            return came;
        }
    }
    panic!("a file stays open");
}

#[test]
fn tickets_of_an_agent_that_is_gone_never_reach_the_next_one_in_its_slot() {
    let Some(mut backend) = ring() else { return };
    let path = path("gone");
    for generation in 0..20 {
        let mut gone = queues(AgentId {
            generation,
            ..AGENT
        });
        turn(&mut backend, &mut gone, |cycle| {
            let opening = Opening::New { len: PAGE as u64 };
            let file = open(&path, FileAccess::Direct, opening);
            let file = cycle.files.adopt(file).unwrap();
            let span = Region::heap(PAGE).span(0, PAGE).unwrap();
            cycle
                .files
                .write(file, span, 0, Durability::OnDisk)
                .unwrap();
        });
        fs::remove_file(&path).unwrap();
        backend.retire(gone);
        let mut next = queues(AgentId {
            generation: generation + 1,
            ..AGENT
        });
        let (early, ()) = turn(&mut backend, &mut next, |_| ());
        let late = until_files_are_closed(&mut backend, &mut next);
        assert!(early.is_empty() && late.is_empty(), "{early:?} {late:?}");
        backend.retire(next);
    }
    assert!(backend.agents.is_empty());
}

#[test]
fn retiring_an_agent_ends_a_read_that_would_never_end() {
    let Some(mut backend) = ring() else { return };
    let mut gone = queues(AGENT);
    turn(&mut backend, &mut gone, |cycle| {
        let file = cycle.files.adopt(pipe(&path("retire"))).unwrap();
        let span = Region::heap(PAGE).span(0, PAGE).unwrap();
        cycle.files.read(file, span, 0).unwrap();
    });
    backend.retire(gone);
    let mut other = queues(AgentId { slot: 1, ..AGENT });
    assert!(until_files_are_closed(&mut backend, &mut other).is_empty());
}

/// What happens to an agent and its thread after the agent has queued its last writes.
#[derive(Clone, Copy, Debug)]
enum End {
    ThreadGoesOn,
    ThreadEnds,
    /// The backend is dropped without retiring its agents.
    BackendDropped,
}

/// No write is lost, even if it must wait for room on the ring or falls into a hole, which the
/// kernel cannot fill without blocking.
#[test]
fn the_last_writes_of_an_agent_are_not_lost() {
    let path = path("last");
    let allocated = Opening::New {
        len: 64 * PAGE as u64,
    };
    for opening in [allocated, Opening::OrEmpty] {
        for end in [End::ThreadGoesOn, End::ThreadEnds, End::BackendDropped] {
            let sizes = RingSizes {
                transfers: 2,
                ..RingSizes::default()
            };
            let Some(mut backend) = sized(sizes) else {
                return;
            };
            let mut last = queues(AGENT);
            turn(&mut backend, &mut last, |cycle| {
                let file = open(&path, FileAccess::Direct, opening);
                let file = cycle.files.adopt(file).unwrap();
                for page in 0..64 {
                    let region = Region::heap(PAGE);
                    region.write(0, &[page as u8 + 1; PAGE]).unwrap();
                    let span = region.span(0, PAGE).unwrap();
                    let at = (page * PAGE) as u64;
                    let staged = cycle.files.write(file, span, at, Durability::OnDisk);
                    staged.unwrap();
                }
            });
            if !matches!(end, End::BackendDropped) {
                backend.retire(last);
            }
            if let End::ThreadGoesOn = end {
                let mut other = queues(AgentId { slot: 1, ..AGENT });
                until_files_are_closed(&mut backend, &mut other);
            }
            drop(backend);
            let bytes = fs::read(&path).unwrap();
            let there = bytes.chunks(PAGE).enumerate();
            let there = there.filter(|(page, bytes)| **bytes == [*page as u8 + 1; PAGE]);
            assert_eq!(there.count(), 64, "{opening:?} {end:?}");
            fs::remove_file(&path).unwrap();
        }
    }
}

/// Starts a read that never completes, into a mapping that only this read keeps alive.
fn stage_endless_read(backend: &mut RingBackend, mapped: &Path) {
    turn(backend, &mut queues(AGENT), |cycle| {
        let file = cycle
            .files
            .adopt(pipe(&mapped.with_extension("pipe")))
            .unwrap();
        let region = FileRegions.create(mapped, PAGE, Pages::Sparse).unwrap();
        let span = region.span(0, PAGE).unwrap();
        cycle.files.read(file, span, 0).unwrap();
    });
    assert!(is_mapped(mapped));
}

fn is_mapped(path: &Path) -> bool {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    maps.contains(path.to_str().unwrap())
}

#[test]
fn dropping_the_backend_cancels_and_frees_and_a_panic_leaks() {
    let path = path("leak");
    let Some(mut backend) = ring() else { return };
    stage_endless_read(&mut backend, &path);
    drop(backend);
    assert!(!is_mapped(&path), "freed after the read was cancelled");
    let unwound = catch_unwind(AssertUnwindSafe(|| {
        let mut backend = ring().unwrap();
        stage_endless_read(&mut backend, &path);
        std::panic::resume_unwind(Box::new("planned"));
    }));
    assert!(unwound.is_err());
    assert!(is_mapped(&path), "the kernel may still write to it");
    fs::remove_file(&path).unwrap();
}

#[test]
fn a_datagram_ends_a_park() {
    let Some(mut backend) = ring() else { return };
    let mut queues = queues(AGENT);
    let (from, to) = (udp(), udp());
    let address = to.local_address();
    turn(&mut backend, &mut queues, |cycle| {
        Socket::adopt(cycle.net, to, Interest::Receive).unwrap();
    });
    let fd = from.source.into_os();
    let from = socket2::Socket::from(fd);
    backend.park(1);
    assert_eq!(backend.shared.ring.armed(), 1, "nothing came");
    from.send_to(b"wake", &address.into()).unwrap();
    backend.park(1_000_000);
    backend.settle();
    assert!(backend.has_deliveries(), "the datagram ended the park");
    let calls = backend.work().system_calls;
    backend.collect();
    backend.deliver(&mut queues);
    assert_eq!(completions::datagrams(&queues.mail).count(), 1);
    assert_eq!(backend.work().system_calls, calls, "it came with the park");
    assert_eq!(backend.shared.ring.armed(), 1, "the receive stays armed");
}

/// A burst uses up the provided buffers, so its datagrams arrive partly by the multishot receive and
/// partly in batches.
#[test]
fn bursts_of_any_length_arrive_in_order() {
    let Some(mut backend) = ring() else { return };
    let mut queues = queues(AGENT);
    let (from, to) = (udp(), udp());
    let (source, address) = (from.local_address(), to.local_address());
    turn(&mut backend, &mut queues, |cycle| {
        Socket::adopt(cycle.net, to, Interest::Receive).unwrap();
        Socket::adopt(cycle.net, udp(), Interest::Receive).unwrap();
    });
    let from = socket2::Socket::from(from.source.into_os());
    for burst in 0..=4 * PROVIDED_BUFFERS {
        let sent: Vec<_> = (0..burst).map(|at| vec![at as u8; at * 7]).collect();
        for datagram in &sent {
            from.send_to(datagram, &address.into()).unwrap();
        }
        let mut arrived = Vec::new();
        while arrived.len() < burst {
            backend.park(1_000_000);
            backend.collect();
            backend.deliver(&mut queues);
            assert!(completions::datagrams(&queues.mail).all(|it| it.from == source));
            arrived.extend(completions::datagrams(&queues.mail).map(|it| it.bytes.to_vec()));
        }
        assert_eq!(arrived, sent);
    }
}

#[test]
fn a_pending_read_completes_when_data_arrives() {
    let Some(mut backend) = ring() else { return };
    let mut queues = queues(AGENT);
    let path = path("late");
    let region = Region::heap(PAGE);
    let token = pipe(&path);
    let crate::io::files::FileSource::Os(fd) = &token.source else {
        panic!("the file is the system's");
    };
    let mut writer = fs::OpenOptions::new()
        .write(true)
        .read(true)
        .open(format!("/proc/self/fd/{}", fd.as_raw_fd()))
        .unwrap();
    let span = region.span(0, 4).unwrap();
    let (_, ticket) = turn(&mut backend, &mut queues, |cycle| {
        let file = cycle.files.adopt(token).unwrap();
        cycle.files.read(file, span, 0).unwrap()
    });
    let (none, ()) = turn(&mut backend, &mut queues, |_| ());
    assert!(none.is_empty());
    writer.write_all(b"late").unwrap();
    let ends = loop {
        backend.park(1_000_000);
        let (ends, ()) = turn(&mut backend, &mut queues, |_| ());
        if !ends.is_empty() {
            break ends;
        }
    };
    assert!(
        matches!(ends[..], [(done, Outcome::Moved(4))] if done == ticket),
        "{ends:?}"
    );
    let mut bytes = [0; 4];
    region.read(0, &mut bytes).unwrap();
    assert_eq!(&bytes, b"late");
}
