//! Drives the borrower with real sockets, files and threads.
//!
//! One lock guards all decisions, so a recall or a revocation is in effect when it returns. System
//! calls and checksums of received bytes happen outside of it. The thread that ends a sync also
//! sends the responses, and begins the log's next write.

#![forbid(unsafe_code)]

use std::collections::{HashMap, VecDeque};
use std::io;
use std::mem;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{ClockId, clock_gettime};

use super::connection::Kind;
use super::network::{Command, Inbox, Network};
use super::segment_file::{Aligned, SegmentFile};
use super::socket::Socket;
use crate::lending::subscription::Session;
use crate::lending::terms::{LoanId, SocketId, Terms};
use crate::lending::writes::Write;
use crate::lending::{Borrower, EndedWrite, Lock};

/// As `net.rpc.MAX_UNSENT`: further frames are dropped, and Raft sends them again.
const MAX_UNSENT_BYTES: usize = 64 << 20;
/// Links are not read while Python has so many bytes of frames to handle.
const MAX_FRAME_BYTES: usize = 16 << 20;

/// A socket that is Python's again.
pub struct Returned {
    pub socket: SocketId,
    /// False: it has ended, and responses are missing.
    pub is_open: bool,
    pub unread: Vec<u8>,
    pub unsent: Vec<Bytes>,
    pub requests: u64,
    /// A consumer's fetch session.
    pub session: Option<Session>,
}

type File = Arc<Mutex<SegmentFile>>;

#[derive(Default)]
pub struct State {
    pub borrower: Borrower,
    sockets: HashMap<SocketId, Arc<Socket>>,
    files: HashMap<LoanId, File>,
    writes: VecDeque<(Write, File)>,
    writers: Vec<JoinHandle<()>>,
    /// Those that have not left.
    running_writers: usize,
    /// Writers that have no write.
    free_writers: usize,
    most_writers: usize,
    frames: Vec<(SocketId, Bytes)>,
    frame_bytes: usize,
    paused_links: Vec<SocketId>,
    returned: Vec<Returned>,
    is_python_woken: bool,
    is_closed: bool,
}

impl State {
    /// For Python. False: its link must pause.
    pub fn add_frame(&mut self, link: SocketId, frame: Bytes) -> bool {
        self.frame_bytes += frame.len();
        self.frames.push((link, frame));
        self.borrower.outputs.wakes_python = true;
        let has_room = self.frame_bytes < MAX_FRAME_BYTES;
        if !has_room {
            self.paused_links.push(link);
        }
        has_room
    }

    pub fn add_returned(&mut self, returned: Returned) {
        self.returned.push(returned);
        self.borrower.outputs.wakes_python = true;
    }

    /// Returns the number of its requests that were taken.
    pub fn remove_socket(&mut self, id: SocketId) -> u64 {
        self.sockets.remove(&id);
        self.borrower.remove_client(id)
    }

    /// What has come for Python since the last call.
    pub fn take_received(&mut self) -> (Vec<(SocketId, Bytes)>, Vec<Returned>) {
        (self.is_python_woken, self.frame_bytes) = (false, 0);
        self.borrower.outputs.resumed.append(&mut self.paused_links);
        (mem::take(&mut self.frames), mem::take(&mut self.returned))
    }

    fn has_surplus_writers(&self) -> bool {
        self.running_writers > self.most_writers.max(1)
    }

    pub fn close_file(&mut self, loan: LoanId) {
        self.files.remove(&loan);
    }
}

pub struct Shared {
    state: Mutex<State>,
    has_writes: Condvar,
    /// Readable when there is something for Python.
    event: OwnedFd,
    this: std::sync::Weak<Shared>,
}

impl Shared {
    /// An input whose outputs can wait for the next `act`.
    pub fn with<T>(&self, input: impl FnOnce(&mut State) -> T) -> T {
        let mut state = lock(&self.state);
        state.borrower.advance_clock(monotonic_ms());
        input(&mut state)
    }

    /// An input, and all outputs so far.
    pub fn act<T>(&self, input: impl FnOnce(&mut State) -> T) -> T {
        self.act_with(input, |_| ()).0
    }

    /// `take` may claim a write before other threads are woken for the rest.
    fn act_with<T, W>(
        &self,
        input: impl FnOnce(&mut State) -> T,
        take: impl FnOnce(&mut State) -> W,
    ) -> (T, W) {
        let mut state = lock(&self.state);
        state.borrower.advance_clock(monotonic_ms());
        let result = input(&mut state);
        state.borrower.end_turn();
        let outputs = mem::take(&mut state.borrower.outputs);
        let waiting = state.writes.len();
        for write in outputs.writes {
            let file = Arc::clone(&state.files[&write.loan]);
            state.writes.push_back((write, file));
        }
        let taken = take(&mut state);
        let new_writes = state.writes.len().saturating_sub(waiting);
        self.start_needed_writers(&mut state);
        let mut unflushed = Vec::new();
        for (id, pieces) in outputs.sends {
            let socket = state.sockets.get(&id);
            let socket = socket.filter(|it| it.unsent_bytes() <= MAX_UNSENT_BYTES);
            unflushed.extend(socket.filter(|it| it.queue(pieces)).cloned());
        }
        let resumed = outputs.resumed.iter();
        let resumed: Vec<_> = (resumed.filter_map(|id| state.sockets.get(id).cloned())).collect();
        let wakes = outputs.wakes_python && !mem::replace(&mut state.is_python_woken, true);
        drop(state);
        (0..new_writes).for_each(|_| self.has_writes.notify_one());
        unflushed.iter().for_each(|socket| socket.flush());
        for socket in resumed {
            socket.inbox.post(Command::Resume(socket.id));
        }
        if wakes {
            let _ = rustix::io::write(&self.event, &1u64.to_ne_bytes());
        }
        (result, taken)
    }

    fn start_needed_writers(&self, state: &mut State) {
        // Where the system refuses another thread, the existing ones do the work.
        while state.free_writers < state.writes.len()
            && state.running_writers < state.most_writers
            && !state.is_closed
            && self.start_writer(state).is_ok()
        {}
    }

    fn start_writer(&self, state: &mut State) -> io::Result<()> {
        let shared = self.this.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        let builder = thread::Builder::new().name(format!("segments-{}", state.running_writers));
        state.writers.retain(|writer| !writer.is_finished());
        state.writers.push(builder.spawn(move || shared.write())?);
        state.running_writers += 1;
        state.free_writers += 1;
        Ok(())
    }

    /// The life of a writer.
    fn write(&self) {
        let mut aligned = Aligned::default();
        let mut next = None;
        while let Some((write, file)) = next.take().or_else(|| self.wait_for_write()) {
            let (failure, sync_time) = lock(&file).run(&write, &mut aligned);
            let ended = EndedWrite {
                loan: write.loan,
                failure,
                sync_ms: sync_time.as_millis() as u64,
            };
            drop((write, file));
            let take_next = |state: &mut State| {
                let stays = !state.has_surplus_writers();
                let next = stays.then(|| state.writes.pop_front()).flatten();
                state.free_writers += usize::from(next.is_none());
                next
            };
            ((), next) = self.act_with(|state| state.borrower.end_write(ended), take_next);
        }
    }

    fn wait_for_write(&self) -> Option<(Write, File)> {
        let mut state = lock(&self.state);
        while state.writes.is_empty() && !state.is_closed && !state.has_surplus_writers() {
            state = (self.has_writes.wait(state)).unwrap_or_else(PoisonError::into_inner);
        }
        state.free_writers -= 1;
        if state.has_surplus_writers() {
            state.running_writers -= 1;
            self.has_writes.notify_one(); // it may have been woken for a write
            return None;
        }
        state.writes.pop_front()
    }
}

impl Lock for Shared {
    fn lock<T>(&self, input: impl FnOnce(&mut Borrower) -> T) -> T {
        self.with(|state| input(&mut state.borrower))
    }
}

pub struct Engine {
    pub shared: Arc<Shared>,
    /// They start with the first socket that each gets.
    network: Mutex<Vec<(Arc<Inbox>, JoinHandle<()>)>>,
    network_threads: usize,
    /// Of the connections with TLS; Python's thread runs it.
    pub encrypted: Mutex<Network>,
}

impl Engine {
    pub fn new(network_threads: usize, disk_threads: usize) -> io::Result<Self> {
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        let state = State {
            most_writers: disk_threads,
            ..State::default()
        };
        let shared = Arc::new_cyclic(|this| Shared {
            state: Mutex::new(state),
            has_writes: Condvar::new(),
            event,
            this: this.clone(),
        });
        Ok(Self {
            encrypted: Mutex::new(Network::new(Arc::clone(&shared))?),
            shared,
            network: Mutex::default(),
            network_threads,
        })
    }

    pub fn event(&self) -> BorrowedFd<'_> {
        self.shared.event.as_fd()
    }

    /// Writers beyond that number end, each after its write.
    pub fn resize(&self, disk_threads: usize) {
        let most = |state: &mut State| mem::replace(&mut state.most_writers, disk_threads);
        if self.shared.act(most) > disk_threads {
            self.shared.has_writes.notify_all();
        }
    }

    pub fn lend(&self, terms: Terms, handle: RawFd) -> io::Result<LoanId> {
        let file = Arc::new(Mutex::new(SegmentFile::open(handle)?));
        self.shared.with(|state| {
            if state.is_closed {
                return Err(io::ErrorKind::NotConnected.into());
            }
            if state.running_writers == 0 {
                self.shared.start_writer(state)?;
            }
            let loan = state.borrower.lend(terms);
            state.files.insert(loan, file);
            Ok(loan)
        })
    }

    /// `handle`: None for a connection with TLS.
    pub fn adopt(
        &self,
        handle: Option<OwnedFd>,
        kind: Kind,
        unread: Vec<u8>,
    ) -> io::Result<SocketId> {
        let inbox = match handle {
            Some(_) => self.choose_inbox()?,
            None => Arc::clone(&lock(&self.encrypted).inbox),
        };
        let socket = self.shared.with(|state| {
            let id = match kind {
                Kind::Link => state.borrower.take_id(),
                _ => state.borrower.add_client(),
            };
            let socket = Arc::new(Socket::new(id, handle, Arc::clone(&inbox)));
            state.sockets.insert(id, Arc::clone(&socket));
            socket
        });
        let id = socket.id;
        inbox.post(Command::Adopt(socket, kind, unread));
        Ok(id)
    }

    /// That of the thread with the fewest sockets.
    fn choose_inbox(&self) -> io::Result<Arc<Inbox>> {
        let mut threads = lock(&self.network);
        let inboxes = threads.iter().map(|(inbox, _)| inbox);
        let idlest = inboxes.min_by_key(|inbox| Arc::strong_count(inbox));
        // A thread and this list hold one reference each, and so does every socket.
        let is_enough = |inbox: &&Arc<Inbox>| {
            threads.len() >= self.network_threads || Arc::strong_count(inbox) <= 2
        };
        if let Some(inbox) = idlest.filter(is_enough) {
            return Ok(Arc::clone(inbox));
        }
        if self.shared.with(|state| state.is_closed) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let thread = Network::new(Arc::clone(&self.shared))?;
        let inbox = Arc::clone(&thread.inbox);
        let builder = thread::Builder::new().name(format!("network-{}", threads.len()));
        threads.push((Arc::clone(&inbox), builder.spawn(move || thread.run())?));
        Ok(inbox)
    }

    /// Sends a frame of Python's on a link, in order with those of the loans.
    pub fn send(&self, link: SocketId, bytes: Bytes) {
        (self.shared).act(|state| state.borrower.outputs.sends.push((link, vec![bytes])));
    }

    /// It takes no request from here on, and comes back as ended.
    pub fn close_socket(&self, id: SocketId) {
        let socket = self.shared.with(|state| {
            state.borrower.revoke(id);
            state.sockets.get(&id).cloned()
        });
        if let Some(socket) = socket {
            socket.inbox.post(Command::Close(id));
        }
    }

    /// Closes all sockets, and waits for the writes under way.
    pub fn close(&self) {
        let writers = self.shared.with(|state| {
            state.is_closed = true;
            state.borrower.renew(0);
            state.sockets.clear();
            mem::take(&mut state.writers)
        });
        self.shared.has_writes.notify_all();
        let network = mem::take(&mut *lock(&self.network));
        let threads = network.into_iter().map(|(inbox, thread)| {
            inbox.post(Command::Stop);
            thread
        });
        for thread in threads.chain(writers) {
            let _ = thread.join();
        }
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.close();
    }
}

pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The clock of Python's `time.monotonic`.
pub fn monotonic_ms() -> i64 {
    read_ms(ClockId::Monotonic)
}

pub fn wall_ms() -> i64 {
    read_ms(ClockId::Realtime)
}

fn read_ms(clock: ClockId) -> i64 {
    let time = clock_gettime(clock);
    time.tv_sec * 1_000 + time.tv_nsec / 1_000_000
}
