//! Drives the borrower with real sockets, files and threads.
//!
//! Each network thread owns one shard: it ends that shard's turns, and so replicates its logs and
//! starts their writes. A thread that has read a batch for another one's log appends it, and wakes
//! the owner. System calls and checksums of received bytes happen while nothing is locked.

#![forbid(unsafe_code)]

use std::collections::HashMap;
use std::io;
use std::mem;
use std::os::fd::RawFd;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed, Ordering::SeqCst};
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use rustix::time::{ClockId, clock_gettime};

use super::connection::Kind;
use super::journal::Journal;
use super::mailbox::{Mail, Mailbox};
use super::memory::Memory;
use super::network::{Command, Inbox, Network};
use super::pacing;
use super::socket::{Socket, Stream};
use super::writers::{Task, Writers};
use crate::lending::send_queue::Queued;
use crate::lending::spec::{LoanId, LoanSpec, Recalled, SocketId};
use crate::lending::writes::Write;
use crate::lending::{Borrower, Outputs};
use crate::locks::{lock, read, write};

/// As `net.peers.rpc.MAX_UNSENT`: further frames are dropped. Appends have a limit of their own.
const MAX_UNSENT_BYTES: usize = 64 << 20;

pub struct Shared {
    pub borrower: Borrower,
    pub writers: Writers,
    pub journal: Journal,
    pub mailbox: Mailbox,
    pub memory: Memory,
    /// A client without a request for this time goes back to Python, which closes its connection.
    pub max_idle_ms: AtomicI64,
    pub are_files_scarce: AtomicBool,
    /// The setting `native.linger.ms`, in microseconds. See `pacing`.
    pub linger_us: AtomicI64,
    sockets: RwLock<HashMap<SocketId, Arc<Socket>>>,
    /// The inbox of each shard's thread. A thread starts with its first loan or socket.
    inboxes: Vec<OnceLock<Arc<Inbox>>>,
}

impl Shared {
    /// Runs `input`, and then performs the resulting I/O.
    pub fn act<T>(&self, input: impl FnOnce(&Borrower, &mut dyn Outputs) -> T) -> T {
        let mut actions = Actions::new(self);
        let result = input(&self.borrower, &mut actions);
        actions.carry_out(false);
        result
    }

    /// Ends the turn of the calling thread's shard `own`, and wakes the other threads with work.
    pub fn end_turns(&self, own: usize) {
        let mut is_due = false;
        for shard in self.borrower.list_due() {
            match self.inboxes[shard].get().filter(|_| shard != own) {
                Some(owner) => owner.post(Command::EndTurn),
                None => is_due = true,
            }
        }
        if is_due {
            self.act(|borrower, outputs| borrower.end_turn(own, outputs));
        }
    }

    /// Wakes one thread whose shard has work. That thread also sees to the other shards.
    pub fn wake_one(&self) {
        let owner = (self.borrower.list_due()).find_map(|shard| self.inboxes[shard].get());
        owner.inspect(|it| it.post(Command::EndTurn));
    }

    /// Returns the interval between the turns of a thread, or 0. See `pacing`.
    pub fn find_interval_us(&self) -> i64 {
        let active_logs = self.borrower.count_active_loans();
        pacing::choose_interval_us(self.linger_us.load(Relaxed), active_logs)
    }

    /// Removes a socket, and returns the number of requests that were accepted on it.
    pub fn remove_socket(&self, id: SocketId) -> u64 {
        write(&self.sockets).remove(&id);
        self.borrower.remove_client(id)
    }

    /// When the last bytes of a link arrived.
    pub fn find_received_ms(&self, id: SocketId) -> i64 {
        let sockets = read(&self.sockets);
        (sockets.get(&id)).map_or(i64::MIN, |it| it.received_ms.load(Relaxed))
    }

    pub fn find_socket(&self, id: SocketId) -> Option<Arc<Socket>> {
        read(&self.sockets).get(&id).cloned()
    }

    /// Sends what the socket has queued, and resumes the producers if that ends a backlog.
    pub fn flush(&self, socket: &Socket) {
        if socket.flush() {
            self.resume_producers();
        }
    }

    /// Resumes the first producer that need not wait for a link any longer. Its thread then calls
    /// this method again, so that all producers together add only one request to a full queue.
    pub fn resume_producers(&self) {
        let backlogs = self.borrower.backlogs();
        while let Some(client) = backlogs.take_free(|loans| self.borrower.must_wait(loans)) {
            if let Some(socket) = self.find_socket(client) {
                socket.inbox.post(Command::Admit(client));
                break;
            }
        }
        if backlogs.python_waits.swap(false, SeqCst) {
            backlogs.has_room.store(true, SeqCst);
            self.mailbox.wake_python();
        }
    }

    /// Sends a command to the thread that reads this socket.
    pub fn post(&self, id: SocketId, command: fn(SocketId) -> Command) {
        (self.find_socket(id)).inspect(|socket| socket.inbox.post(command(id)));
    }
}

/// Collects outputs, whose system calls wait until nothing is locked.
pub struct Actions<'a> {
    shared: &'a Shared,
    tasks: Vec<Task>,
    unflushed: Vec<Arc<Socket>>,
    resumed: Vec<SocketId>,
    wakes_python: bool,
}

impl Outputs for Actions<'_> {
    fn send(&mut self, socket: SocketId, pieces: Vec<Bytes>) {
        let sockets = read(&self.shared.sockets);
        let socket = (sockets.get(&socket)).filter(|it| it.unsent_bytes() <= MAX_UNSENT_BYTES);
        (self.unflushed).extend(socket.filter(|it| it.queue(pieces)).cloned());
    }

    fn send_append(&mut self, link: SocketId, group: &Bytes, frame: Vec<Bytes>) {
        self.send_in_turn(link, Queued::new(group.clone(), false, frame));
    }

    fn write(&mut self, write: Write) {
        self.tasks.push(self.shared.writers.make_task(write));
    }

    fn resume(&mut self, socket: SocketId) {
        self.resumed.push(socket);
    }

    fn wake_python(&mut self) {
        self.wakes_python = true;
    }
}

impl<'a> Actions<'a> {
    pub fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            tasks: Vec::new(),
            unflushed: Vec::new(),
            resumed: Vec::new(),
            wakes_python: false,
        }
    }

    pub fn send_in_turn(&mut self, link: SocketId, frame: Queued) {
        let sockets = read(&self.shared.sockets);
        let socket = sockets.get(&link);
        (self.unflushed).extend(socket.filter(|it| it.queue_append(frame)).cloned());
    }

    /// Performs the I/O, with one flush for each socket. A writer thread may get its next task.
    pub fn carry_out(self, is_writer: bool) -> Option<Task> {
        let long_writes = self.shared.journal.submit(self.tasks);
        let next = self.shared.writers.submit(long_writes, is_writer);
        self.unflushed.iter().for_each(|it| self.shared.flush(it));
        for id in self.resumed {
            self.shared.post(id, Command::Resume);
        }
        if self.wakes_python {
            self.shared.mailbox.wake_python();
        }
        next
    }
}

pub struct Engine {
    pub shared: Arc<Shared>,
    /// None after `close`.
    network_threads: Mutex<Option<Vec<JoinHandle<()>>>>,
}

impl Engine {
    pub fn new(
        network_threads: usize,
        disk_threads: usize,
        open_segments: usize,
    ) -> io::Result<Self> {
        let mailbox = Mailbox::new()?;
        let shared = Arc::new_cyclic(|this| Shared {
            borrower: Borrower::new(network_threads, monotonic_ms),
            writers: Writers::new(disk_threads, open_segments, this.clone()),
            journal: Journal::default(),
            mailbox,
            memory: Memory::default(),
            max_idle_ms: AtomicI64::new(i64::MAX),
            are_files_scarce: AtomicBool::new(false),
            linger_us: AtomicI64::new(0),
            sockets: RwLock::default(),
            inboxes: vec![OnceLock::new(); network_threads],
        });
        Ok(Self {
            shared,
            network_threads: Mutex::new(Some(Vec::new())),
        })
    }

    pub fn lend(&self, spec: LoanSpec, handle: RawFd) -> io::Result<LoanId> {
        let borrower = &self.shared.borrower;
        let loan = borrower.choose_loan_id();
        self.start_thread(borrower.find_owner(loan))?;
        self.shared.writers.open_file(loan, handle)?;
        borrower.lend(loan, spec);
        Ok(loan)
    }

    pub fn recall(&self, loan: LoanId) -> Option<Recalled> {
        let recalled = self.shared.borrower.recall(loan);
        self.shared.writers.close_file(loan);
        recalled
    }

    pub fn adopt(&self, stream: Stream, kind: Kind, unread: Vec<u8>) -> io::Result<SocketId> {
        let inbox = self.start_thread(self.find_idlest_thread())?;
        let id = match kind {
            Kind::Link(_) => self.shared.borrower.take_id(),
            _ => self.shared.borrower.add_client(),
        };
        let socket = Arc::new(Socket::new(id, stream, Arc::clone(&inbox)));
        if matches!(kind, Kind::Link(_)) {
            socket.make_link(Arc::clone(self.shared.borrower.backlogs()));
        }
        write(&self.shared.sockets).insert(id, Arc::clone(&socket));
        inbox.post(Command::Adopt(socket, kind, unread));
        Ok(id)
    }

    /// Returns the first thread among those with the fewest sockets.
    fn find_idlest_thread(&self) -> usize {
        // A thread and `inboxes` hold one reference each, and so does every socket.
        let count = |it: &OnceLock<_>| it.get().map_or(2, Arc::strong_count);
        let counts = self.shared.inboxes.iter().map(count);
        counts.zip(0..).min().unwrap_or_default().1
    }

    /// Starts the shard's thread unless it is running, and returns the thread's inbox.
    fn start_thread(&self, shard: usize) -> io::Result<Arc<Inbox>> {
        let mut threads = lock(&self.network_threads);
        let threads = threads.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let place = &self.shared.inboxes[shard];
        if let Some(inbox) = place.get() {
            return Ok(Arc::clone(inbox));
        }
        let network = Network::new(Arc::clone(&self.shared), shard)?;
        let inbox = Arc::clone(&network.inbox);
        let builder = thread::Builder::new().name(format!("network-{shard}"));
        threads.push(builder.spawn(move || network.run())?);
        Ok(Arc::clone(place.get_or_init(|| inbox)))
    }

    /// Returns the frames and sockets that Python handles in this pass of its event loop.
    pub fn take_mail(&self) -> Mail {
        let mut mail = self.shared.mailbox.take();
        for link in mem::take(&mut mail.paused_links) {
            self.shared.post(link, Command::Resume);
        }
        self.shared.act(Borrower::end_due_turns);
        mail
    }

    /// Stops accepting requests on a socket, and returns it to Python as closed.
    pub fn close_socket(&self, id: SocketId) {
        self.shared.borrower.revoke(id);
        self.shared.post(id, Command::Close);
    }

    /// Closes all sockets, and waits for the writes under way.
    pub fn close(&self) {
        let Some(threads) = lock(&self.network_threads).take() else {
            return;
        };
        self.shared.borrower.renew(0);
        write(&self.shared.sockets).clear();
        let inboxes = self.shared.inboxes.iter().filter_map(OnceLock::get);
        inboxes.for_each(|inbox| inbox.post(Command::Stop));
        let join = |thread: JoinHandle<()>| drop(thread.join());
        // The journal's thread may pass its last writes on to the others.
        (threads.into_iter().chain(self.shared.journal.close())).for_each(join);
        self.shared.writers.close().into_iter().for_each(join);
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.close();
    }
}

/// The clock of Python's `time.monotonic`.
pub fn monotonic_ms() -> i64 {
    read_ms(ClockId::Monotonic)
}

pub fn monotonic_us() -> i64 {
    let time = clock_gettime(ClockId::Monotonic);
    time.tv_sec * 1_000_000 + time.tv_nsec / 1_000
}

pub fn wall_ms() -> i64 {
    read_ms(ClockId::Realtime)
}

fn read_ms(clock: ClockId) -> i64 {
    let time = clock_gettime(clock);
    time.tv_sec * 1_000 + time.tv_nsec / 1_000_000
}
