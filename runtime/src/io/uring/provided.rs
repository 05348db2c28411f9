//! The buffers that a thread provides to the kernel for its multishot receives.
//!
//! A multishot receive stays armed, and the kernel completes it with each datagram. That saves the
//! system call which would follow a poll. There are only a few of these buffers, so a burst soon
//! uses them up and ends the multishot receive. The socket is then read in batches
//! (`super::receive`) until it is empty, within the limits that keep sockets and agents fair.

use std::{
    io,
    sync::atomic::{AtomicU16, Ordering},
};

use io_uring::{
    IoUring,
    types::{BufRingEntry, RecvMsgOut},
};
use memmap2::MmapMut;

use crate::io::{
    completions::{ReceiveBuffer, Received},
    plain::datagram::Message,
    socket::Socket,
};

/// The number of provided buffers. It must be a power of two.
pub(super) const PROVIDED_BUFFERS: usize = 16;
/// The id of the thread's only buffer group.
pub(super) const GROUP: u16 = 0;
/// The bytes that the kernel writes before the payload: its own header, the sender's address and
/// the control messages. The total keeps the payload as aligned as the buffer.
pub(super) const PREFIX_BYTES: usize = 128;
const KERNEL_HEADER_BYTES: usize = 16;
const ADDRESS_BYTES: usize = 32;

/// A ring of provided buffers.
///
/// # Soundness
/// The kernel may write to a buffer from when it is provided until a completion names it. It reads
/// `entries` and `layout` while a multishot receive is armed. This value owns all of them, and must
/// be leaked unless every multishot receive has ended.
pub(super) struct ProvidedBuffers {
    entries: MmapMut,
    tail: u16,
    /// The buffers that the kernel holds, by their id.
    held: [Option<ReceiveBuffer>; PROVIDED_BUFFERS],
    held_count: usize,
    /// Tells the kernel how much room to leave for the address and the control messages.
    layout: Box<libc::msghdr>,
    message: Message,
}

impl ProvidedBuffers {
    /// Registers an empty buffer ring.
    pub(super) fn register(uring: &IoUring) -> io::Result<Self> {
        let mut entries = MmapMut::map_anon(PROVIDED_BUFFERS * size_of::<BufRingEntry>())?;
        let (address, count) = (entries.as_mut_ptr() as u64, PROVIDED_BUFFERS as u16);
        // SAFETY: the mapping is page-aligned and holds `count` entries. It lives in the returned
        // value, which the backend drops only after the `io_uring` instance.
        unsafe {
            uring
                .submitter()
                .register_buf_ring_with_flags(address, count, GROUP, 0)
        }?;
        // SAFETY: all zeros are a valid msghdr.
        let mut layout: libc::msghdr = unsafe { std::mem::zeroed() };
        layout.msg_namelen = ADDRESS_BYTES as _;
        layout.msg_controllen = (PREFIX_BYTES - KERNEL_HEADER_BYTES - ADDRESS_BYTES) as _;
        Ok(Self {
            entries,
            tail: 0,
            held: Default::default(),
            held_count: 0,
            layout: Box::new(layout),
            message: Message::default(),
        })
    }

    /// Returns the header for a multishot receive, or `None` if the kernel holds no buffer, in
    /// which case the receive would end at once.
    pub(super) fn layout(&self) -> Option<*const libc::msghdr> {
        (self.held_count > 0).then_some(&raw const *self.layout)
    }

    pub(super) fn is_full(&self) -> bool {
        self.held_count == PROVIDED_BUFFERS
    }

    /// Replaces the buffers that the kernel has used with buffers from `pool`.
    pub(super) fn refill(&mut self, pool: &mut Vec<ReceiveBuffer>) {
        let entries = self.entries.as_mut_ptr().cast::<BufRingEntry>();
        for (id, held) in self.held.iter_mut().enumerate() {
            if held.is_some() {
                continue;
            }
            let Some(buffer) = pool.pop() else { break };
            let buffer = held.insert(buffer);
            // SAFETY: the index is within the ring. The kernel holds fewer buffers than the ring
            // has entries, so it has finished with this one. The setters leave the tail alone,
            // which shares the first entry.
            let entry = unsafe { &mut *entries.add(usize::from(self.tail) % PROVIDED_BUFFERS) };
            entry.set_addr(buffer.as_mut_ptr() as u64);
            entry.set_len(buffer.len() as u32);
            entry.set_bid(id as u16);
            self.tail = self.tail.wrapping_add(1);
            self.held_count += 1;
        }
        // SAFETY: the tail is an aligned word of the mapping, which only this function writes.
        let tail = unsafe { AtomicU16::from_ptr(BufRingEntry::tail(entries).cast_mut()) };
        tail.store(self.tail, Ordering::Release);
    }

    /// Takes back the buffer that a completion names, and returns its datagram. A buffer that holds
    /// no valid address is returned as the error.
    pub(super) fn take(&mut self, id: u16, socket: Socket) -> Result<Received, ReceiveBuffer> {
        let buffer = self.held[usize::from(id)].take();
        let buffer = buffer.expect("the kernel fills only provided buffers");
        self.held_count -= 1;
        let Ok(parts) = RecvMsgOut::parse(&buffer, &self.layout) else {
            return Err(buffer);
        };
        let len = parts.payload_data().len();
        self.message.load(parts.name_data(), parts.control_data());
        let Ok((from, segment)) = self.message.arrived() else {
            return Err(buffer);
        };
        Ok(Received {
            socket,
            from,
            buffer,
            payload: PREFIX_BYTES..PREFIX_BYTES + len,
            segment,
            arrived_ns: self.message.arrived_ns(),
        })
    }
}
