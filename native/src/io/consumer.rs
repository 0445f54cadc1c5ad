//! Reads the files of a consumer's subscription, without making a network thread wait for the disk.

use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::mpsc::{self, Receiver, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use super::buffers::{Buffers, Received};
use super::engine::lock;
use super::network::Command;
use super::socket::Socket;
use crate::lending::subscription::{Files, Read, Subscription};

const PREFETCH_THREADS: usize = 2;
const PREFETCH_STEP: usize = 256 << 10;

/// Bytes of a file.
type Extent = (Arc<OwnedFd>, u64, usize);

pub struct Consumer {
    pub subscription: Subscription,
    /// Duplicates of Python's.
    pub files: Vec<Arc<OwnedFd>>,
    /// When the request at the front of the buffer arrived.
    pub arrived_ms: Option<i64>,
    /// Its bytes were prefetched: if they are still not in memory, the read waits for them.
    pub is_prefetched: bool,
}

/// The reads for one attempt at a response.
pub struct Reads<'a> {
    pub files: &'a [Arc<OwnedFd>],
    pub buffers: &'a mut Buffers,
    pub may_block: bool,
    pub cold: Vec<Extent>,
}

impl Files for Reads<'_> {
    fn read(&mut self, file: usize, position: u64, size: usize) -> Option<Read> {
        let file = self.files.get(file)?;
        let mut buffer = Received::default();
        self.buffers.make_room(&mut buffer, size);
        let is_read = read_exactly(file, &mut buffer, position, size, self.may_block);
        let bytes = buffer.bytes.split().freeze();
        self.buffers.release(&mut buffer);
        if is_read || self.may_block {
            return is_read.then_some(Read::Done(bytes));
        }
        self.cold.push((Arc::clone(file), position, size));
        Some(Read::Cold)
    }
}

fn read_exactly(
    file: &OwnedFd,
    into: &mut Received,
    at: u64,
    size: usize,
    may_block: bool,
) -> bool {
    let room = &mut into.bytes.spare_capacity_mut()[..size];
    let vector = libc::iovec {
        iov_base: room.as_mut_ptr().cast(),
        iov_len: size,
    };
    let flags = if may_block { 0 } else { libc::RWF_NOWAIT };
    // SAFETY: the vector describes `room`, which is writable.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &vector, 1, at as libc::off_t, flags) };
    let is_whole = usize::try_from(read) == Ok(size);
    if is_whole {
        // SAFETY: the kernel has initialized so many bytes of the spare capacity.
        unsafe { into.bytes.set_len(into.bytes.len() + size) };
    }
    is_whole
}

type Task = (Vec<Extent>, Arc<Socket>);

/// Threads that read bytes into the page cache, and then resume a socket. They start when first
/// needed, and end with it.
#[derive(Default)]
pub struct Prefetcher(Option<Sender<Task>>);

impl Prefetcher {
    /// False where no thread can be started.
    pub fn start(&mut self, extents: Vec<Extent>, socket: Arc<Socket>) -> bool {
        let tasks = self.0.get_or_insert_with(|| {
            let (sender, receiver) = mpsc::channel();
            let receiver = Arc::new(Mutex::new(receiver));
            for number in 0..PREFETCH_THREADS {
                let receiver = Arc::clone(&receiver);
                let builder = thread::Builder::new().name(format!("prefetch-{number}"));
                let _ = builder.spawn(move || prefetch(&receiver));
            }
            sender
        });
        tasks.send((extents, socket)).is_ok()
    }
}

fn prefetch(tasks: &Mutex<Receiver<Task>>) {
    loop {
        let Ok((extents, socket)) = lock(tasks).recv() else {
            return;
        };
        for (file, position, size) in extents {
            let (end, mut byte) = (position + size as u64, [0]);
            let advice = rustix::fs::Advice::WillNeed;
            // One call reads ahead no more than the disk's largest request.
            for begin in (position..end).step_by(PREFETCH_STEP) {
                let size = std::num::NonZeroU64::new(PREFETCH_STEP as u64);
                let _ = rustix::fs::fadvise(&file, begin, size, advice);
            }
            for last in (position..end).rev().step_by(PREFETCH_STEP) {
                let _ = rustix::io::pread(&file, &mut byte, last); // waits for its page
            }
        }
        socket.inbox.post(Command::Resume(socket.id));
    }
}
