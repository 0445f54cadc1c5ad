//! A segment that a consumer reads: from the page cache, through it, or past it.
//!
//! Records that are on disk only are read past the cache, since filling new pages costs more than
//! all the rest. Where the disk is slow or busy, their second consumer fills it, for any others.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use bytes::{Buf, Bytes, BytesMut};
use rustix::fs::OFlags;
use rustix::io::{Errno, retry_on_intr};

use super::buffers::PAGE_BYTES;
use super::segment_file::reopen;
use crate::locks::lock;

/// Further than the kernel reads ahead.
const LOOK_AHEAD_BYTES: u64 = 32 << 20;
/// The disk's speed is that of about so many of the last bytes.
const MEASURED_BYTES: u64 = 256 << 20;
const MAX_REMEMBERED_FILES: usize = 10_000;

/// Device, inode and time of creation: the number of an inode is used again.
type Identity = (u64, u64, Option<SystemTime>);

/// The reads of one file past the cache.
#[derive(Clone, Copy, Default)]
struct DirectReads {
    /// How far consumers have got.
    end: u64,
    bytes: u64,
    time: Duration,
}

static DIRECT_READS: Mutex<BTreeMap<Identity, DirectReads>> = Mutex::new(BTreeMap::new());

pub struct ReadFile {
    /// A duplicate of Python's.
    handle: File,
    /// None: it is never read past the cache. The first read finds out, because most consumers get
    /// their records from memory, and a new loan opens all their files again.
    identity: OnceLock<Option<Identity>>,
    fast_bytes_per_s: Option<u64>,
    supports_direct_io: fn(BorrowedFd) -> bool,
}

impl ReadFile {
    /// `fast_bytes_per_s`: from a slower disk nothing is read directly twice. None: nothing at all.
    pub fn new(
        handle: OwnedFd,
        fast_bytes_per_s: Option<u64>,
        supports_direct_io: fn(BorrowedFd) -> bool,
    ) -> Self {
        Self {
            handle: File::from(handle),
            identity: OnceLock::new(),
            fast_bytes_per_s,
            supports_direct_io,
        }
    }

    fn identify(&self) -> Option<Identity> {
        self.fast_bytes_per_s?;
        *self.identity.get_or_init(|| {
            let found = self.handle.metadata().ok()?;
            (self.supports_direct_io)(self.handle.as_fd())
                .then(|| (found.dev(), found.ino(), found.created().ok()))
        })
    }

    /// For a read up to `position`, of a file whose records go on to `end`.
    pub fn prefers_direct(&self, position: u64, end: u64) -> bool {
        self.identify().is_some_and(|identity| {
            let reads = lock(&DIRECT_READS)
                .get(&identity)
                .copied()
                .unwrap_or_default();
            let fast_bytes_per_s = self.fast_bytes_per_s.unwrap_or_default() as f64;
            let is_fast = reads.bytes as f64 >= reads.time.as_secs_f64() * fast_bytes_per_s;
            (is_fast || reads.end < position)
                && !self.is_cached(end.min(position + LOOK_AHEAD_BYTES) - 1)
        })
    }

    /// A consumer has got the records before `end`.
    pub fn record_direct_read(&self, end: u64) {
        self.record(|reads| reads.end = end.max(reads.end));
    }

    fn record_speed(&self, bytes: u64, time: Duration) {
        self.record(|reads| {
            let parts = if reads.bytes > MEASURED_BYTES { 2 } else { 1 };
            reads.bytes = reads.bytes / u64::from(parts) + bytes;
            reads.time = reads.time / parts + time;
        });
    }

    fn record(&self, change: impl FnOnce(&mut DirectReads)) {
        let mut files = lock(&DIRECT_READS);
        if files.len() >= MAX_REMEMBERED_FILES {
            files.clear();
        }
        if let Some(identity) = self.identify() {
            change(files.entry(identity).or_default());
        }
    }

    /// Unlike a read, this makes the kernel load nothing. True where it does not say.
    fn is_cached(&self, position: u64) -> bool {
        let (page, mut state) = (rustix::param::page_size(), 1u8);
        let (file, at) = (self.handle.as_raw_fd(), position - position % page as u64);
        // SAFETY: the page is mapped at a new address, never accessed, and unmapped again; `state`
        // has room for the one byte that describes it.
        unsafe {
            let (none, access) = (std::ptr::null_mut(), libc::PROT_NONE);
            let mapped = libc::mmap(none, page, access, libc::MAP_SHARED, file, at as _);
            if mapped != libc::MAP_FAILED {
                libc::mincore(mapped, page, &mut state);
                libc::munmap(mapped, page);
            }
        }
        state & 1 == 1
    }

    /// Appends so many bytes, unless that would wait for the disk.
    pub fn read_cached(&self, into: &mut BytesMut, position: u64, size: usize) -> bool {
        let room = &mut into.spare_capacity_mut()[..size];
        let vector = libc::iovec {
            iov_base: room.as_mut_ptr().cast(),
            iov_len: size,
        };
        let (file, at) = (self.handle.as_raw_fd(), position as libc::off_t);
        // SAFETY: the vector describes `room`, which is writable.
        let read = unsafe { libc::preadv2(file, &vector, 1, at, libc::RWF_NOWAIT) };
        let is_whole = usize::try_from(read) == Ok(size);
        if is_whole {
            // SAFETY: the kernel has initialized so many bytes of the spare capacity.
            unsafe { into.set_len(into.len() + size) };
        }
        is_whole
    }

    /// Waits for the disk. `memory` is empty, begins with a page, and has room for whole pages.
    pub fn read(
        &self,
        mut memory: BytesMut,
        position: u64,
        size: usize,
        is_direct: bool,
    ) -> Option<Bytes> {
        let front = (position % PAGE_BYTES as u64) as usize;
        let (at, pages) = (
            position - front as u64,
            (front + size).next_multiple_of(PAGE_BYTES),
        );
        let is_read = is_direct && self.read_directly(&mut memory, at, pages).is_ok();
        if !is_read {
            read_pages(self.handle.as_fd(), &mut memory, at, pages).ok()?;
        }
        memory.truncate(front + size);
        (memory.len() == front + size).then(|| {
            memory.advance(front);
            memory.freeze()
        })
    }

    fn read_directly(&self, into: &mut BytesMut, at: u64, size: usize) -> Result<(), Errno> {
        let file = reopen(self.handle.as_raw_fd(), OFlags::RDONLY | OFlags::DIRECT)?;
        let began = Instant::now();
        read_pages(file.as_fd(), into, at, size)?;
        self.record_speed(into.len() as u64, began.elapsed());
        Ok(())
    }
}

/// Fewer bytes at the end of the file.
fn read_pages(file: BorrowedFd, into: &mut BytesMut, at: u64, size: usize) -> Result<(), Errno> {
    let room = &mut into.spare_capacity_mut()[..size];
    let read = retry_on_intr(|| Ok(rustix::io::pread(file, &mut *room, at)?.0.len()))?;
    // SAFETY: the kernel has initialized so many bytes of the spare capacity.
    unsafe { into.set_len(into.len() + read) };
    Ok(())
}
