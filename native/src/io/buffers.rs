//! The buffers of one network thread, into which it receives frames or reads records.
//!
//! Batches stay where they arrived until they are written and sent. A buffer is used again when
//! its last batch is gone, since the kernel would have to clear the pages of a new one. Only a
//! connection with an incomplete frame holds a buffer.

use std::os::fd::{AsRawFd, BorrowedFd};

use bytes::BytesMut;
use rustix::io::{Errno, retry_on_intr};

/// Direct I/O needs addresses and positions that are multiples of it.
pub const PAGE_BYTES: usize = 4096;
const CHUNK_BYTES: usize = 256 << 10;
/// A buffer with less room is not worth a read.
const LEAST_ROOM: usize = 32 << 10;
/// The limit on the buffers that are kept for reuse. Most of these still contain batches.
const MAX_SPARE_BYTES: usize = 96 << 20;
const MAX_KEPT_BUFFER_BYTES: usize = 12 << 20;

#[derive(Default)]
pub struct Buffers {
    /// Each buffer with its allocated size. The most recently used buffer is last.
    spare: Vec<(BytesMut, usize)>,
    spare_bytes: usize,
    /// A lower limit than `MAX_SPARE_BYTES`, from the broker's memory limit.
    pub limit: Option<usize>,
    /// Whether a frame other than a heartbeat was handled since the last `free_if_idle`.
    pub is_busy: bool,
}

/// The bytes that a connection has received and not handled.
#[derive(Default)]
pub struct Received {
    pub bytes: BytesMut,
    /// The allocated size of the buffer, or 0 if the buffer is not from `Buffers`.
    pub allocated: usize,
}

/// glibc keeps freed blocks of a size that it has seen freed before.
pub fn return_free_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: it has no preconditions.
    unsafe {
        libc::malloc_trim(0);
    }
}

impl Buffers {
    /// Makes room for a read. `wanted`: the size of the first frame, or 0 while it is unknown.
    pub fn make_room(&mut self, received: &mut Received, wanted: usize) {
        let least = match wanted {
            0 => received.bytes.len() + LEAST_ROOM,
            _ => wanted,
        };
        if received.bytes.capacity() >= least {
            return;
        }
        let mut larger = self.take(least);
        larger.bytes.extend_from_slice(&received.bytes);
        self.release(received);
        *received = larger;
    }

    /// Returns a buffer for `size` bytes that starts at a page boundary.
    pub fn take_aligned(&mut self, size: usize) -> BytesMut {
        let mut buffer = self.take(size + PAGE_BYTES);
        let begin = buffer.bytes.as_ptr().align_offset(PAGE_BYTES);
        let mut aligned = buffer.bytes.split_off(begin);
        buffer.bytes = aligned.split_off(size);
        self.release(&mut buffer);
        aligned
    }

    fn take(&mut self, least: usize) -> Received {
        let mut spare = self.spare.iter_mut();
        let found = spare.rposition(|(bytes, size)| {
            *size >= least && (bytes.try_reclaim(*size) || bytes.capacity() >= least)
        });
        let Some(number) = found else {
            let allocated = (least + LEAST_ROOM).next_multiple_of(CHUNK_BYTES);
            let bytes = BytesMut::with_capacity(allocated);
            return Received { bytes, allocated };
        };
        let (bytes, allocated) = self.spare.remove(number);
        self.spare_bytes -= allocated;
        Received { bytes, allocated }
    }

    /// Releases a connection's buffer if it is empty. With `may_copy`, a small waiting request is
    /// copied out of the buffer first.
    pub fn trim(&mut self, received: &mut Received, may_copy: bool) {
        let is_short = may_copy && received.bytes.len() < LEAST_ROOM;
        if received.allocated > 0 && (received.bytes.is_empty() || is_short) {
            let bytes = BytesMut::from(&received.bytes[..]);
            self.release(received);
            received.bytes = bytes;
        }
    }

    pub fn is_empty(&self) -> bool {
        self.spare.is_empty()
    }

    /// Gives the memory of the spare buffers back to the system, unless the thread is busy or has
    /// only the one buffer that receives the heartbeats.
    pub fn free_if_idle(&mut self) {
        if !std::mem::take(&mut self.is_busy) && self.spare_bytes > CHUNK_BYTES {
            (self.spare, self.spare_bytes) = (Vec::new(), 0);
            return_free_memory();
        }
    }

    /// Discards the received bytes, and keeps their buffer for reuse.
    pub fn release(&mut self, received: &mut Received) {
        let Received {
            mut bytes,
            allocated,
        } = std::mem::take(received);
        if allocated == 0 || allocated > MAX_KEPT_BUFFER_BYTES {
            return;
        }
        bytes.clear();
        self.spare.push((bytes, allocated));
        self.spare_bytes += allocated;
        while self.spare_bytes > MAX_SPARE_BYTES.min(self.limit.unwrap_or(usize::MAX)) {
            self.spare_bytes -= self.spare.remove(0).1;
        }
    }
}

impl Received {
    /// Reads at most `most` bytes. Returns how many, and whether the socket may have more.
    pub fn read(&mut self, socket: BorrowedFd<'_>, most: usize) -> Result<(usize, bool), Errno> {
        let room = self.bytes.spare_capacity_mut();
        let most = most.min(room.len());
        let size = retry_on_intr(|| Ok(rustix::io::read(socket, &mut room[..most])?.0.len()))?;
        // SAFETY: the kernel has initialized so many bytes of the spare capacity.
        unsafe { self.bytes.set_len(self.bytes.len() + size) };
        Ok((size, size == most))
    }
}

/// `SO_RCVLOWAT`, which rustix does not have. It cannot fail on an open socket.
pub fn set_receive_low_water(socket: BorrowedFd<'_>, size: usize) {
    let value = libc::c_int::try_from(size).unwrap_or(1);
    let (place, size) = (
        (&raw const value).cast(),
        size_of_val(&value) as libc::socklen_t,
    );
    // SAFETY: the kernel reads `size` bytes of `value` during the call.
    unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_RCVLOWAT,
            place,
            size,
        )
    };
}
