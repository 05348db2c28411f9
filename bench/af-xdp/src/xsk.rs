//! An `AF_XDP` socket that sends and receives UDP datagrams as whole Ethernet frames.

use std::{
    ffi::c_int,
    io,
    marker::PhantomData,
    mem,
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    ptr,
    sync::atomic::{AtomicU32, Ordering},
};

use libc::{xdp_desc, xdp_ring_offset};

use crate::{
    Message, Wire, checked,
    link::{DEVICE, End, PORT},
    redirect::{self, Mode},
};

/// The number of entries in each ring. There are twice as many frame buffers.
const ENTRIES: u32 = 64;
const BUFFER: usize = 2_048;
/// The length of the Ethernet, IPv4 and UDP headers.
const HEADERS: usize = 14 + 20 + 8;
const FRAME: usize = HEADERS + size_of::<Message>();

/// Memory that this process shares with the kernel.
struct Mapping {
    start: *mut u8,
    length: usize,
}

// SAFETY: a mapping belongs to the process, and its owner is the only user outside the kernel.
unsafe impl Send for Mapping {}

impl Mapping {
    /// Maps a part of a socket, or else anonymous memory.
    fn new(length: usize, part: Option<(RawFd, u64)>) -> io::Result<Self> {
        let kind = part.map_or(libc::MAP_PRIVATE | libc::MAP_ANONYMOUS, |_| {
            libc::MAP_SHARED
        });
        let ((socket, offset), access) =
            (part.unwrap_or((-1, 0)), libc::PROT_READ | libc::PROT_WRITE);
        // SAFETY: the kernel chooses the address, so no existing mapping is replaced.
        let start =
            unsafe { libc::mmap(ptr::null_mut(), length, access, kind, socket, offset as _) };
        checked("mmap", -c_int::from(start == libc::MAP_FAILED))?;
        let start = start.cast();
        Ok(Self { start, length })
    }

    /// Returns a pointer to a `T` that lies inside the mapping.
    fn at<T>(&self, offset: u64) -> *mut T {
        assert!(offset as usize + size_of::<T>() <= self.length);
        self.start.wrapping_add(offset as usize).cast()
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: no pointer into the mapping outlives it.
        unsafe { libc::munmap(self.start.cast(), self.length) };
    }
}

/// One of the four rings. This process either only pushes to it or only pops from it.
struct Ring<T> {
    mapping: Mapping,
    offsets: xdp_ring_offset,
    entries: PhantomData<T>,
}

impl<T: Copy> Ring<T> {
    fn map(socket: RawFd, part: u64, offsets: xdp_ring_offset) -> io::Result<Self> {
        let length = offsets.desc as usize + ENTRIES as usize * size_of::<T>();
        Ok(Self {
            mapping: Mapping::new(length, Some((socket, part)))?,
            offsets,
            entries: PhantomData,
        })
    }

    /// Returns the counts of the producer and the consumer.
    fn counts(&self) -> [&AtomicU32; 2] {
        let offsets = [self.offsets.producer, self.offsets.consumer];
        // SAFETY: the kernel has put aligned words there, and accesses them atomically.
        offsets.map(|offset| unsafe { AtomicU32::from_ptr(self.mapping.at(offset)) })
    }

    fn entry(&self, count: u32) -> *mut T {
        let offset = u64::from(count % ENTRIES) * size_of::<T>() as u64;
        self.mapping.at(self.offsets.desc + offset)
    }

    fn push(&mut self, entry: T) -> io::Result<()> {
        let [producer, consumer] = self.counts();
        let count = producer.load(Ordering::Relaxed);
        if count.wrapping_sub(consumer.load(Ordering::Acquire)) == ENTRIES {
            return Err(io::Error::other("a ring is full"));
        }
        // SAFETY: the kernel has consumed this entry, and reads it next after the store below.
        unsafe { self.entry(count).write(entry) };
        producer.store(count.wrapping_add(1), Ordering::Release);
        Ok(())
    }

    fn pop(&mut self) -> Option<T> {
        let [producer, consumer] = self.counts();
        let count = consumer.load(Ordering::Relaxed);
        (count != producer.load(Ordering::Acquire)).then(|| {
            // SAFETY: the kernel has written this entry, and keeps it until the store below.
            let entry = unsafe { self.entry(count).read() };
            consumer.store(count.wrapping_add(1), Ordering::Release);
            entry
        })
    }
}

pub(crate) struct XdpSocket {
    _redirection: OwnedFd,
    socket: OwnedFd,
    /// The buffers that the kernel may receive into, and those that it has received into.
    fill: Ring<u64>,
    received: Ring<xdp_desc>,
    /// The buffers that the kernel is to send, and those that it has sent.
    to_send: Ring<xdp_desc>,
    completed: Ring<u64>,
    /// The send buffers that this process owns.
    free: Vec<u64>,
    buffers: Mapping,
    outbound: [u8; HEADERS],
    inbound: [u8; HEADERS],
}

impl XdpSocket {
    /// Opens a socket on the device of the calling thread's network namespace.
    pub(crate) fn open(end: End, mode: Mode) -> io::Result<Self> {
        // SAFETY: the call takes only integers.
        let raw = unsafe { libc::socket(libc::AF_XDP, libc::SOCK_RAW | libc::SOCK_CLOEXEC, 0) };
        let raw = checked("an AF_XDP socket, which needs CONFIG_XDP_SOCKETS", raw)?;
        // SAFETY: the descriptor is new, so nothing else owns it.
        let socket = unsafe { OwnedFd::from_raw_fd(raw) };
        let buffers = Mapping::new(2 * ENTRIES as usize * BUFFER, None)?;
        let offsets = create_rings(raw, &buffers)?;
        let mut addresses = (0..buffers.length as u64).step_by(BUFFER);
        let mut fill = Ring::map(raw, libc::XDP_UMEM_PGOFF_FILL_RING, offsets.fr)?;
        // The kernel delivers a frame before it says that it has taken its buffer from this ring,
        // so the ring needs spare room.
        for address in addresses.by_ref().take(ENTRIES as usize / 2) {
            fill.push(address)?;
        }
        Ok(Self {
            fill,
            received: Ring::map(raw, libc::XDP_PGOFF_RX_RING as u64, offsets.rx)?,
            to_send: Ring::map(raw, libc::XDP_PGOFF_TX_RING as u64, offsets.tx)?,
            completed: Ring::map(raw, libc::XDP_UMEM_PGOFF_COMPLETION_RING, offsets.cr)?,
            _redirection: redirect::attach(bind(raw)?, raw, mode)?,
            socket,
            free: addresses.collect(),
            buffers,
            outbound: headers(end),
            inbound: headers(end.other()),
        })
    }
}

/// Registers the frame buffers, creates the rings, and returns their layout.
fn create_rings(socket: RawFd, buffers: &Mapping) -> io::Result<libc::xdp_mmap_offsets> {
    // SAFETY: both structs hold only integers.
    let (mut umem, mut offsets): (libc::xdp_umem_reg, libc::xdp_mmap_offsets) =
        unsafe { mem::zeroed() };
    (umem.addr, umem.len) = (buffers.start as u64, buffers.length as u64);
    umem.chunk_size = BUFFER as u32;
    set_option(socket, libc::XDP_UMEM_REG, &umem)?;
    for ring in [
        libc::XDP_UMEM_FILL_RING,
        libc::XDP_UMEM_COMPLETION_RING,
        libc::XDP_RX_RING,
        libc::XDP_TX_RING,
    ] {
        set_option(socket, ring, &ENTRIES)?;
    }
    let (option, mut length) = (libc::XDP_MMAP_OFFSETS, size_of_val(&offsets) as u32);
    let into = (&raw mut offsets).cast();
    // SAFETY: the kernel writes at most `length` bytes.
    let result = unsafe { libc::getsockopt(socket, libc::SOL_XDP, option, into, &mut length) };
    checked("XDP_MMAP_OFFSETS", result).map(|_| offsets)
}

fn set_option<T>(socket: RawFd, option: c_int, value: &T) -> io::Result<()> {
    let (value, length) = (ptr::from_ref(value).cast(), size_of::<T>() as u32);
    // SAFETY: the kernel reads at most `length` bytes.
    let result = unsafe { libc::setsockopt(socket, libc::SOL_XDP, option, value, length) };
    checked("an option of the AF_XDP socket", result).map(drop)
}

/// Binds the socket to the device's first queue, and returns the device's index. A veth device
/// supports only the mode in which the kernel copies frames.
fn bind(socket: RawFd) -> io::Result<u32> {
    let address = libc::sockaddr_xdp {
        sxdp_family: libc::AF_XDP as u16,
        sxdp_flags: libc::XDP_COPY,
        // SAFETY: the name is a C string.
        sxdp_ifindex: unsafe { libc::if_nametoindex(DEVICE.as_ptr()) },
        sxdp_queue_id: 0,
        sxdp_shared_umem_fd: 0,
    };
    let length = size_of_val(&address) as u32;
    // SAFETY: the kernel reads at most `length` bytes.
    let result = unsafe { libc::bind(socket, (&raw const address).cast(), length) };
    checked("binding the AF_XDP socket", result).map(|_| address.sxdp_ifindex)
}

/// Returns the headers of a message that `from` sends. IPv4 allows UDP without a checksum.
fn headers(from: End) -> [u8; HEADERS] {
    let (to, udp_length) = (from.other(), 8 + size_of::<Message>() as u16);
    // Version and header length, total length, id, "don't fragment", time to live and protocol.
    let words = [0x4500, 20 + udp_length, 0, 0x4000, 0x4011, 0];
    let mut ip = words.map(u16::to_be_bytes).concat();
    ip.extend([from.ip().octets(), to.ip().octets()].concat());
    let words = ip
        .as_chunks()
        .0
        .iter()
        .map(|it| u32::from(u16::from_be_bytes(*it)));
    let sum: u32 = words.sum();
    ip[10..12].copy_from_slice(&(!((sum % 0xffff) as u16)).to_be_bytes());
    let udp = [PORT, PORT, udp_length, 0].map(u16::to_be_bytes).concat();
    let all = [&to.mac()[..], &from.mac(), &[0x08, 0x00], &ip, &udp].concat();
    all.try_into()
        .expect("the three headers have fixed lengths")
}

impl Wire for XdpSocket {
    fn send(&mut self, message: &Message) -> io::Result<()> {
        while let Some(address) = self.completed.pop() {
            self.free.push(address);
        }
        let addr = self.free.pop();
        let addr = addr.ok_or_else(|| io::Error::other("no send buffer is free"))?;
        // SAFETY: the kernel does not use a free buffer.
        let frame: &mut [u8; FRAME] = unsafe { &mut *self.buffers.at(addr) };
        frame[..HEADERS].copy_from_slice(&self.outbound);
        frame[HEADERS..].copy_from_slice(message);
        self.to_send.push(xdp_desc {
            addr,
            len: FRAME as u32,
            options: 0,
        })?;
        let socket = self.socket.as_raw_fd();
        // SAFETY: the call passes no memory. It only tells the kernel to look at the ring.
        let result = unsafe { libc::send(socket, ptr::null(), 0, libc::MSG_DONTWAIT) };
        checked("a send on the AF_XDP socket", result).map(drop)
    }

    fn receive(&mut self) -> io::Result<Option<Message>> {
        let Some(xdp_desc { addr, len, .. }) = self.received.pop() else {
            return Ok(None);
        };
        // SAFETY: the kernel does not use the buffer until it is back in the fill ring.
        let frame: [u8; FRAME] = unsafe { *self.buffers.at(addr) };
        self.fill.push(addr - addr % BUFFER as u64)?;
        // Other frames, such as those of IPv6 neighbour discovery, are dropped.
        let message = frame.strip_prefix(&self.inbound);
        let message = message.filter(|_| len as usize == FRAME);
        Ok(message.and_then(|message| message.try_into().ok()))
    }
}
