//! A thread that polls some lent sockets, and owns some lent logs.

#![forbid(unsafe_code)]

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap, HashMap};
use std::io;
use std::mem;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, eventfd, poll};
use rustix::io::Errno;

use super::buffers::Received;
use super::connection::{Connection, Kind, Stop, Tools};
use super::engine::{Shared, monotonic_ms, monotonic_us};
use super::mailbox::Returned;
use super::socket::Socket;
use super::time_slice;
use crate::lending::Borrower;
use crate::lending::spec::SocketId;
use crate::locks::lock;
use crate::wire::rpc;

const INBOX: u64 = 0;
/// A turn ends early after this time, so that busy sockets do not delay the thread's logs.
const LONG_TURN_MS: i64 = 2;
/// Buffers are freed after this time without a read.
const SWEEP_MS: i64 = 200;
/// Python sends heartbeats with each renewal of the lease. It is late after this time without one.
const LATE_MS: i64 = 150;
/// The limit on the buffers that one thread's clients hold for incomplete requests.
const MAX_CLIENT_BYTES: usize = 64 << 20;

pub enum Command {
    /// Takes over a socket, with the bytes that Python has read but not handled.
    Adopt(Arc<Socket>, Kind, Vec<u8>),
    Resume(SocketId),
    /// Like `Resume`, for a producer that has waited for a link.
    Admit(SocketId),
    /// The socket's unsent records have to be moved from their files into memory.
    Load(SocketId),
    Close(SocketId),
    /// Another thread has given its shard an input.
    EndTurn,
    Stop,
}

/// The queue through which other threads send commands to a network thread.
pub struct Inbox {
    pub epoll: OwnedFd,
    /// Readable while there are commands.
    event: OwnedFd,
    commands: Mutex<Vec<Command>>,
}

impl Inbox {
    pub fn new() -> io::Result<Self> {
        let epoll = epoll::create(CreateFlags::CLOEXEC)?;
        let event = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?;
        epoll::add(&epoll, &event, EventData::new_u64(INBOX), EventFlags::IN)?;
        Ok(Self {
            epoll,
            event,
            commands: Mutex::default(),
        })
    }

    pub fn post(&self, command: Command) {
        let mut commands = lock(&self.commands);
        commands.push(command);
        let is_first = commands.len() == 1;
        drop(commands);
        if is_first {
            let _ = rustix::io::write(&self.event, &1u64.to_ne_bytes());
        }
    }

    fn take(&self) -> Vec<Command> {
        let _ = rustix::io::read(&self.event, &mut [0; 8]);
        mem::take(&mut lock(&self.commands))
    }
}

pub struct Network {
    tools: Tools,
    /// The number of the shard that this thread owns.
    shard: usize,
    pub inbox: Arc<Inbox>,
    connections: HashMap<SocketId, Connection>,
    /// The connections to other brokers.
    links: BTreeSet<SocketId>,
    timers: BinaryHeap<Reverse<(i64, SocketId)>>,
    clients: usize,
    client_bytes: usize,
    swept_ms: i64,
    /// False if the last sweep has found the lease expired.
    has_lease: bool,
}

impl Network {
    pub fn new(shared: Arc<Shared>, shard: usize) -> io::Result<Self> {
        Ok(Self {
            tools: Tools {
                shared,
                buffers: Default::default(),
                read_buffers: Default::default(),
                ciphertext: Vec::new(),
                loader: Default::default(),
                pacing: Default::default(),
            },
            shard,
            inbox: Arc::new(Inbox::new()?),
            connections: HashMap::new(),
            links: BTreeSet::new(),
            timers: BinaryHeap::new(),
            clients: 0,
            client_bytes: 0,
            swept_ms: monotonic_ms(),
            has_lease: true,
        })
    }

    pub fn run(mut self) {
        time_slice::shorten();
        let mut events = Vec::with_capacity(256);
        loop {
            events.clear();
            let timeout = self.find_timeout();
            let polled = spare_capacity(&mut events);
            match epoll::wait(&self.inbox.epoll, polled, timeout.as_ref()) {
                Ok(_) | Err(Errno::INTR) => {}
                Err(error) => panic!("epoll_wait failed: {error}"),
            }
            self.tools.pacing.begin_turn(monotonic_us());
            let mut began_ms = monotonic_ms();
            for &epoll::Event { flags, data, .. } in &events {
                if monotonic_ms() - began_ms >= LONG_TURN_MS {
                    self.end_turn(false);
                    began_ms = monotonic_ms();
                }
                match data.u64() {
                    INBOX if !self.run_commands() => return,
                    INBOX => {}
                    id => self.handle_event(id, flags),
                }
            }
            let resume_us = self.end_turn(events.len() < events.capacity());
            if !self.pause(resume_us) {
                return;
            }
        }
    }

    /// Reads no request of a client until `resume_us`. Other brokers and waiting consumers are still
    /// served, so a record waits for only one pause. Returns false if the thread has to exit.
    fn pause(&mut self, resume_us: i64) -> bool {
        while let Some(ready) = self.poll_links(resume_us - monotonic_us()) {
            for id in ready {
                match id {
                    INBOX if !self.run_commands() => return false,
                    INBOX => {}
                    id => self.handle_event(id, EventFlags::IN),
                }
            }
            self.tools.shared.act(Borrower::end_due_turns);
            if self.tools.pacing.detect_bulk(monotonic_us()) {
                break;
            }
        }
        true
    }

    /// Waits for the inbox and the links. Returns the readable ones, or None after `wait_us`.
    fn poll_links(&self, wait_us: i64) -> Option<Vec<SocketId>> {
        let timeout = Timespec::try_from(Duration::from_micros(wait_us.try_into().ok()?)).ok()?;
        let links = self.links.iter().map(|id| &self.connections[id]);
        let sockets = links.filter(|it| !is_paused(it.stop)).map(|it| &it.socket);
        let (ids, mut polled): (Vec<_>, Vec<_>) = (sockets.map(|it| (it.id, it.handle())))
            .chain([(INBOX, self.inbox.event.as_fd())])
            .map(|(id, handle)| (id, PollFd::from_borrowed_fd(handle, PollFlags::IN)))
            .unzip();
        poll(&mut polled, Some(&timeout))
            .ok()
            .filter(|&count| count > 0)?;
        let ready = ids
            .into_iter()
            .zip(polled)
            .filter(|it| !it.1.revents().is_empty());
        Some(ready.map(|(id, _)| id).collect())
    }

    fn find_timeout(&self) -> Option<Timespec> {
        let has_buffers = !(self.tools.buffers.is_empty() && self.tools.read_buffers.is_empty());
        let has_work = self.clients > 0 || self.has_lease || has_buffers;
        let next = self.timers.peek();
        let due_ms = next.map_or(i64::MAX, |Reverse((due_ms, _))| *due_ms);
        let wait_ms = due_ms.min(self.swept_ms + SWEEP_MS) - monotonic_ms();
        has_work.then_some(Timespec {
            tv_sec: 0,
            tv_nsec: wait_ms.clamp(0, SWEEP_MS) * 1_000_000,
        })
    }

    fn handle_event(&mut self, id: SocketId, flags: EventFlags) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        if flags.contains(EventFlags::OUT) {
            self.tools.shared.flush(&connection.socket);
            connection.count_held(&self.tools.shared);
        }
        let is_broken = flags.intersects(EventFlags::ERR | EventFlags::HUP);
        if is_paused(connection.stop) && is_broken {
            match connection.is_client() {
                // As in Kafka, the requests that have arrived before a reset run after the pause.
                true => connection.socket.mute(),
                false => self.give_back(id, false),
            }
        } else if !is_paused(connection.stop) && (is_broken || flags.contains(EventFlags::IN)) {
            self.serve(id, true);
        }
    }

    /// Returns false if the thread has to exit.
    fn run_commands(&mut self) -> bool {
        for command in self.inbox.take() {
            match command {
                Command::Adopt(socket, kind, unread) => self.adopt(socket, kind, &unread),
                Command::Resume(id) => self.serve(id, false),
                Command::Admit(id) => {
                    self.serve(id, false);
                    self.tools.shared.act(Borrower::end_due_turns);
                    self.tools.shared.resume_producers();
                }
                Command::Load(id) => {
                    let socket = self.connections.get(&id).map(|it| &it.socket);
                    if socket.is_some_and(|it| !self.tools.loader.load_unsent(it)) {
                        self.give_back(id, false);
                    }
                }
                Command::Close(id) => self.give_back(id, false),
                Command::EndTurn => {}
                Command::Stop => return false,
            }
        }
        true
    }

    /// Returns the time until which the thread pauses, or 0.
    fn end_turn(&mut self, may_pause: bool) -> i64 {
        let now_ms = monotonic_ms();
        while let Some(&Reverse((_, id))) = self.timers.peek().filter(|it| it.0.0 <= now_ms) {
            self.timers.pop();
            if let Some(connection) = self.connections.get_mut(&id) {
                connection.timer_ms = i64::MAX;
                if matches!(connection.stop, Stop::Waiting(_) | Stop::Throttled(_)) {
                    self.serve(id, false);
                }
            }
        }
        if now_ms - self.swept_ms >= SWEEP_MS {
            self.sweep(now_ms);
        }
        let shared = &self.tools.shared;
        let interval_us = shared.find_interval_us() * i64::from(may_pause);
        let pause_us = self.tools.pacing.end_turn(interval_us, monotonic_us());
        let resume_us = if pause_us == 0 {
            0
        } else {
            monotonic_us() + pause_us as i64
        };
        if pause_us > 0 || (may_pause && self.tools.pacing.is_light(interval_us)) {
            shared.act(Borrower::end_due_turns);
        } else {
            shared.end_turns(self.shard);
        }
        resume_us
    }

    fn adopt(&mut self, socket: Arc<Socket>, kind: Kind, unread: &[u8]) {
        let (id, is_polled) = (socket.id, socket.start_polling().is_ok());
        self.tools.shared.flush(&socket);
        let mut connection = Connection {
            socket,
            kind,
            received: Received::default(),
            active_ms: monotonic_ms(),
            request_ms: monotonic_ms(),
            stop: Stop::Paused,
            timer_ms: i64::MAX,
            low_water: 1,
            held_bytes: 0,
        };
        connection.add_bytes(&mut self.tools.buffers, unread);
        self.client_bytes += count_client_bytes(&connection);
        self.clients += usize::from(connection.is_client());
        self.links.extend((!connection.is_client()).then_some(id));
        self.connections.insert(id, connection);
        match is_polled {
            true => self.serve(id, false),
            false => self.give_back(id, false),
        }
    }

    fn serve(&mut self, id: SocketId, is_readable: bool) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        self.client_bytes -= count_client_bytes(connection);
        let limit = self.tools.shared.memory.buffer_bytes.load(Relaxed);
        (self.tools.buffers.limit, self.tools.loader.limit) = (Some(limit), Some(limit));
        self.tools.read_buffers.limit = Some(limit / 2);
        let held_bytes = self.tools.shared.borrower.held_bytes();
        let may_append = held_bytes / 2 < limit as u64;
        let is_producer = matches!(connection.kind, Kind::Producer(..));
        let has_memory =
            self.client_bytes < MAX_CLIENT_BYTES.min(limit) && (may_append || !is_producer);
        let stop = connection.serve(&mut self.tools, is_readable, has_memory);
        connection.count_held(&self.tools.shared);
        connection.set_low_water(stop);
        let may_copy = !matches!(stop, Stop::Incomplete(_));
        self.tools.buffers.trim(&mut connection.received, may_copy);
        self.client_bytes += count_client_bytes(connection);
        if is_paused(stop) != is_paused(mem::replace(&mut connection.stop, stop)) {
            connection.socket.set_reading(!is_paused(stop));
        }
        match stop {
            Stop::Incomplete(_) | Stop::Paused => {}
            Stop::Waiting(until_ms) | Stop::Throttled(until_ms) => {
                if until_ms < connection.timer_ms {
                    connection.timer_ms = until_ms;
                    self.timers.push(Reverse((until_ms, id)));
                }
            }
            Stop::Refused => {
                if self.tools.shared.borrower.revoke(id) && !connection.socket.leave_files() {
                    self.give_back(id, true);
                }
            }
            Stop::Ended => self.give_back(id, false),
        }
    }

    /// Returns a socket to Python. `is_open` is false if either end has closed the connection.
    fn give_back(&mut self, id: SocketId, is_open: bool) {
        let Some(mut connection) = self.connections.remove(&id) else {
            return;
        };
        self.client_bytes -= count_client_bytes(&connection);
        self.links.remove(&id);
        self.clients -= usize::from(connection.is_client());
        let shared = &self.tools.shared;
        shared.memory.count(connection.held_bytes, 0);
        let requests = shared.remove_socket(id);
        if !is_open {
            connection.socket.end_stream();
        }
        connection.socket.stop_polling();
        let mut returned = Returned {
            socket: id,
            is_open,
            unread: Vec::new(),
            unsent: connection.socket.take_unsent(),
            requests,
            idle_ms: monotonic_ms() - connection.request_ms,
            throttle_ms: connection.find_throttle_ms(monotonic_ms()),
            session: None,
        };
        if connection.is_client() {
            returned.unread = connection.received.bytes.to_vec();
        }
        self.tools.buffers.release(&mut connection.received);
        if let Kind::Consumer(_, consumer) = connection.kind {
            consumer.subscription.leave(id, &shared.borrower);
            returned.session = consumer.subscription.session;
        }
        shared.mailbox.add_returned(returned);
    }

    fn sweep(&mut self, now_ms: i64) {
        self.swept_ms = now_ms;
        self.tools.shared.resume_producers(); // their loans or links may have ended
        let lease_age_ms = self.tools.shared.borrower.find_lease_age_ms(self.shard);
        self.has_lease = lease_age_ms.is_some();
        if lease_age_ms.is_some_and(|age_ms| age_ms >= LATE_MS) {
            self.send_heartbeats();
        }
        self.tools.buffers.free_if_idle();
        self.tools.read_buffers.free_if_idle();
        for (&id, connection) in &self.connections {
            let is_reading = matches!(connection.stop, Stop::Incomplete(_));
            if is_reading
                && connection.is_client()
                && connection.is_idle(&self.tools.shared, now_ms)
            {
                self.tools.shared.borrower.revoke(id);
                self.inbox.post(Command::Resume(id));
            }
        }
    }

    /// While the event loop is only late, the other brokers must not replace the leaders here.
    fn send_heartbeats(&self) {
        (self.tools.shared).act(|_, outputs| {
            (self.links.iter()).for_each(|&id| outputs.send(id, rpc::encode_replies(&[])));
        });
    }
}

fn is_paused(stop: Stop) -> bool {
    !matches!(stop, Stop::Incomplete(_) | Stop::Waiting(_))
}

fn count_client_bytes(connection: &Connection) -> usize {
    connection.received.allocated * usize::from(connection.is_client())
}
