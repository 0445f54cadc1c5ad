//! One lent socket: cuts its bytes into frames, checks them, and offers them to the borrower.
//!
//! A client's connection goes back to Python with the first frame that is neither taken nor
//! forwarded. A connection to another broker (a link) stays lent, and Python gets only such frames.
//! Checksums and records are verified here, while nothing is locked.

#![forbid(unsafe_code)]

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use bytes::{Buf, Bytes};
use rustix::io::{Errno, retry_on_intr};

use super::buffers::{Buffers, Received, set_receive_low_water};
use super::consumer::{Consumer, Reads};
use super::engine::{Shared, monotonic_ms, wall_ms};
use super::loader::Loader;
use super::memory::LEAST_ROOM_BYTES;
use super::pacing::Pacing;
use super::socket::Socket;
use crate::lending::Verdict;
use crate::lending::allowance::Quotas;
use crate::lending::forwarding::is_forwarded;
use crate::lending::offset_commit::Committer;
use crate::lending::subscription::{Outcome, Response};
use crate::tls::{self, MAX_RECORD_BYTES};
use crate::wire::fields::PREFIX_SIZE;
use crate::wire::pieces::{Joined, Pieces};
use crate::wire::produce::{self, Grant};
use crate::wire::{fetch, offset_commit, rpc};

/// A client goes back to Python, which has the deadlines, when a request is incomplete for this
/// time. Some clients also go back after this time without records: see `is_too_quiet`.
const IDLE_MS: i64 = 2_000;
/// While memory is short, a consumer that holds some goes back to Python after this time without a
/// request. Python closes the connection if the consumer has stopped reading.
const STALLED_MS: i64 = 10_000;
/// Metadata, `FindCoordinator` and `OffsetForLeaderEpoch`, as in Python's `net.clients.long_polls`.
const MOVE_API_KEYS: [i16; 3] = [3, 10, 23];
const MAX_REQUEST_BYTES: usize = 8 << 20;
/// The same limit as Python's `ConnectionLimits.max_unsent_bytes`.
const MAX_UNSENT_BYTES: usize = 1 << 20;
/// A read stops shortly after a frame of at least this size, so the next frame need not be copied.
const LONG_FRAME_BYTES: usize = 64 << 10;
const MAX_CIPHERTEXT_BYTES: usize = 256 << 10;
/// Fewer missing bytes are not worth a change of the low-water mark.
const LEAST_LOW_WATER: usize = 8 << 10;
const READS_PER_TURN: usize = 8;

pub enum Kind {
    Producer(Session, Grant),
    Consumer(Session, Box<Consumer>),
    Committer(Session, Box<Committer>),
    Link(Pieces),
}

/// The limits of a client's connection.
pub struct Session {
    /// The monotonic time at which the client has to authenticate again.
    pub expires_ms: i64,
    pub max_frame_bytes: usize,
    pub quotas: Quotas,
}

/// Why a connection handles no further frame now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Stop {
    /// The frame of this size is incomplete. The size is 0 while it is unknown.
    Incomplete(usize),
    /// A Fetch request waits for records until this time.
    Waiting(i64),
    /// The client has exceeded a quota, and is not read until this time.
    Throttled(i64),
    /// The connection waits for `Command::Resume`.
    Paused,
    Refused,
    Ended,
}

/// What the connections of one thread share.
pub struct Tools {
    pub shared: Arc<Shared>,
    pub buffers: Buffers,
    /// The buffers for consumers' records. In `buffers`, they would fill the room between received
    /// batches, and each cached batch would then keep a buffer of its own in memory.
    pub read_buffers: Buffers,
    /// Where records of TLS are read and decrypted.
    pub ciphertext: Vec<u8>,
    pub loader: Loader,
    pub pacing: Pacing,
}

pub struct Connection {
    pub socket: Arc<Socket>,
    pub kind: Kind,
    pub received: Received,
    /// The time at which the client last produced or fetched records.
    pub active_ms: i64,
    /// When the last request began to arrive, or was handled.
    pub request_ms: i64,
    pub stop: Stop,
    /// The earliest timer that is set for this connection.
    pub timer_ms: i64,
    /// The number of bytes that must arrive before the socket is readable (`SO_RCVLOWAT`).
    pub low_water: usize,
    /// What `Memory` has counted for this consumer.
    pub held_bytes: usize,
}

impl Connection {
    pub fn is_client(&self) -> bool {
        self.session().is_some()
    }

    fn session(&self) -> Option<&Session> {
        match &self.kind {
            Kind::Producer(session, _)
            | Kind::Consumer(session, _)
            | Kind::Committer(session, _) => Some(session),
            Kind::Link(_) => None,
        }
    }

    /// Whether a client that waits for no response has to go back to Python.
    pub fn is_idle(&self, shared: &Shared, now_ms: i64) -> bool {
        let idle_ms = match self.received.bytes.is_empty() {
            true => shared.max_idle_ms.load(Relaxed),
            false => IDLE_MS,
        };
        let is_stalled = self.held_bytes > 0 && now_ms - self.request_ms >= STALLED_MS;
        now_ms - self.request_ms >= idle_ms
            || self.is_too_quiet(shared, now_ms)
            || (is_stalled && shared.memory.is_short())
    }

    /// Counts a consumer's unsent and loaded bytes. Records that are sent from a file count too,
    /// because they move into memory when the connection returns to Python.
    pub fn count_held(&mut self, shared: &Shared) {
        if let Kind::Consumer(_, consumer) = &self.kind {
            let loaded: usize = consumer.loads.iter().map(|it| it.extent.size).sum();
            let now = loaded + self.socket.count_held_bytes();
            (shared.memory).count(mem::replace(&mut self.held_bytes, now), now);
        }
    }

    /// The time for which the client is still throttled.
    pub fn find_throttle_ms(&self, now_ms: i64) -> i64 {
        (self.session()).map_or(0, |it| (it.quotas.paused_until_ms - now_ms).max(0))
    }

    /// Only a client with records is worth a scarce file descriptor.
    fn is_too_quiet(&self, shared: &Shared, now_ms: i64) -> bool {
        let has_files = matches!(&self.kind, Kind::Consumer(_, it) if !it.files.is_empty());
        let has_scarce_files = has_files && shared.are_files_scarce.load(Relaxed);
        has_scarce_files && now_ms - self.active_ms >= IDLE_MS
    }

    /// Adds the bytes that Python has already read. Call it before the first read.
    pub fn add_bytes(&mut self, buffers: &mut Buffers, bytes: &[u8]) {
        if !bytes.is_empty() {
            buffers.make_room(&mut self.received, bytes.len());
        }
        self.received.bytes.extend_from_slice(bytes);
    }

    /// Reads and handles frames. Without `has_memory`, a client with a long or incomplete request
    /// returns to Python, where it waits for its turn.
    pub fn serve(&mut self, tools: &mut Tools, mut is_readable: bool, has_memory: bool) -> Stop {
        let id = self.socket.id;
        if self.is_client() && !is_readable && tools.shared.borrower.is_revoked(id) {
            return Stop::Refused;
        }
        if matches!(self.stop, Stop::Throttled(_)) {
            self.request_ms = monotonic_ms(); // the pause is not the client's delay
        }
        for reads in 0.. {
            if self.is_client() && !has_memory && self.received.bytes.len() >= LONG_FRAME_BYTES {
                return Stop::Refused;
            }
            let wanted = match self.handle_frames(tools) {
                Stop::Incomplete(wanted) => wanted,
                // The client has sent another request, or has closed the connection.
                Stop::Waiting(_) if is_readable && reads == 0 => {
                    // With that request in its buffer, Python can skip the wait. After an error,
                    // Python's own read finds the connection closed.
                    _ = self.read(tools, 0);
                    return Stop::Refused;
                }
                Stop::Waiting(_) if precedes_move(&self.received.bytes) => return Stop::Refused,
                stop => return stop,
            };
            if self.is_client() && !has_memory && !self.received.bytes.is_empty() {
                return Stop::Refused;
            }
            if !is_readable || reads == READS_PER_TURN {
                return Stop::Incomplete(wanted);
            }
            if self.received.bytes.is_empty() {
                self.request_ms = monotonic_ms();
            }
            match self.read(tools, wanted) {
                Err(Errno::AGAIN) => return Stop::Incomplete(wanted),
                Ok((0, _)) | Err(_) => break,
                Ok((size, has_more)) => {
                    if !self.is_client() {
                        self.socket.received_ms.store(monotonic_ms(), Relaxed);
                    }
                    tools.pacing.count(size);
                    is_readable = has_more;
                }
            }
        }
        Stop::Ended
    }

    /// With TLS, lets the thread sleep until the rest of a frame is there: librdkafka sends each
    /// short record by itself. After any other `stop`, one byte is enough.
    pub fn set_low_water(&mut self, stop: Stop) {
        let missing = match (stop, &self.socket.stream.tls) {
            (Stop::Incomplete(wanted), Some(session)) => {
                session.count_missing(wanted.saturating_sub(self.received.bytes.len()))
            }
            _ => 0,
        };
        let size = match missing {
            ..LEAST_LOW_WATER => 1,
            _ => missing.min(MAX_CIPHERTEXT_BYTES),
        };
        if mem::replace(&mut self.low_water, size) != size {
            set_receive_low_water(self.socket.handle(), size);
        }
    }

    /// Returns how many bytes have arrived, and whether the socket may have more.
    fn read(&mut self, tools: &mut Tools, wanted: usize) -> Result<(usize, bool), Errno> {
        let (socket, received) = (&*self.socket, &mut self.received);
        let is_long = wanted >= LONG_FRAME_BYTES;
        let behind = match (is_long, &socket.stream.tls) {
            (false, _) => 0,
            (true, None) => 2 * PREFIX_SIZE,
            (true, Some(_)) => MAX_RECORD_BYTES,
        };
        let most = match is_long {
            true => wanted + behind - received.bytes.len(),
            false => 4 * LONG_FRAME_BYTES,
        };
        if let Some(session) = &socket.stream.tls {
            return read_records(socket, session, received, tools, (wanted + behind, most));
        }
        tools.buffers.make_room(received, wanted + behind);
        received.read(socket.handle(), most)
    }

    fn handle_frames(&mut self, tools: &mut Tools) -> Stop {
        loop {
            let Some(&prefix) = self.received.bytes.first_chunk() else {
                return Stop::Incomplete(0);
            };
            let size = PREFIX_SIZE + u32::from_be_bytes(prefix) as usize;
            if let Some(stop) = self.check_frame(size) {
                return stop;
            }
            tools.buffers.is_busy |= size > rpc::HEARTBEAT_SIZE;
            let is_timed = self.session().is_some_and(|it| it.quotas.time.is_some());
            let began = is_timed.then(Instant::now);
            let stop = self.handle_frame(tools, size);
            if let Some((session, began)) = self.session().zip(began) {
                (session.quotas).count_time(began.elapsed().as_micros() as usize + 1);
            }
            if let Some(stop) = stop {
                return stop;
            }
        }
    }

    /// Returns None if the frame is complete and may be handled.
    fn check_frame(&self, size: usize) -> Option<Stop> {
        let bytes = &self.received.bytes;
        let (api, session) = match &self.kind {
            Kind::Producer(session, _) => (produce::API, session),
            Kind::Consumer(session, _) => (fetch::API, session),
            Kind::Committer(session, _) => (offset_commit::API, session),
            Kind::Link(_) if (rpc::HEADER_SIZE..=rpc::MAX_FRAME_BYTES).contains(&size) => {
                return (bytes.len() < size).then_some(Stop::Incomplete(size));
            }
            Kind::Link(_) => return Some(Stop::Ended),
        };
        let now_ms = monotonic_ms();
        if now_ms < session.quotas.paused_until_ms {
            return Some(Stop::Throttled(session.quotas.paused_until_ms));
        }
        let is_forwarded = matches!(self.kind, Kind::Producer(..)) && is_forwarded(bytes);
        if size - PREFIX_SIZE > session.max_frame_bytes.min(MAX_REQUEST_BYTES)
            || !(is_forwarded || api.may_have(bytes))
            || self.socket.unsent_bytes() > MAX_UNSENT_BYTES
            || now_ms >= session.expires_ms
        {
            return Some(Stop::Refused);
        }
        (bytes.len() < size).then_some(Stop::Incomplete(size))
    }

    /// Returns None if the frame was handled and removed from the buffer.
    fn handle_frame(&mut self, tools: &mut Tools, size: usize) -> Option<Stop> {
        let (id, shared, bytes) = (self.socket.id, &*tools.shared, &mut self.received.bytes);
        match &mut self.kind {
            Kind::Producer(..) if is_forwarded(bytes) => self.forward(shared, size),
            Kind::Producer(session, grant) => {
                let Some(mut request) = produce::parse(&bytes[..size], grant, wall_ms()) else {
                    return Some(Stop::Refused);
                };
                self.active_ms = monotonic_ms();
                self.request_ms = self.active_ms;
                let charge = session.quotas.estimate(size - PREFIX_SIZE, self.active_ms);
                request.throttle_ms = charge.throttle_ms();
                match shared.borrower.produce(id, &request, bytes, size) {
                    Verdict::Taken => {
                        session.quotas.charge(charge);
                        request.count_invalid_records();
                        None
                    }
                    Verdict::Asked => {
                        shared.mailbox.wake_python();
                        Some(Stop::Paused)
                    }
                    Verdict::Later => Some(Stop::Paused),
                    Verdict::Refused => Some(Stop::Refused),
                }
            }
            Kind::Consumer(..) => self.handle_fetch(tools, size),
            Kind::Committer(session, committer) => {
                self.active_ms = monotonic_ms();
                self.request_ms = self.active_ms;
                let charge = session.quotas.estimate(0, self.active_ms);
                let request = (&bytes[..size], charge.throttle_ms());
                match (shared.borrower).commit_offsets(id, committer, request, wall_ms()) {
                    Verdict::Taken => {
                        session.quotas.charge(charge);
                        bytes.advance(size);
                        None
                    }
                    Verdict::Later | Verdict::Asked => Some(Stop::Paused),
                    Verdict::Refused => Some(Stop::Refused),
                }
            }
            Kind::Link(_) => self.handle_link_frame(shared, size),
        }
    }

    fn forward(&mut self, shared: &Shared, size: usize) -> Option<Stop> {
        let (id, bytes) = (self.socket.id, &mut self.received.bytes);
        self.request_ms = monotonic_ms();
        match shared.borrower.forward(id) {
            Verdict::Taken => {
                // A full mailbox pauses only links, because a client has one frame in it at most.
                (shared.mailbox).add_frame(id, Bytes::copy_from_slice(&bytes[..size]));
                bytes.advance(size);
                None
            }
            Verdict::Later | Verdict::Asked => Some(Stop::Paused),
            Verdict::Refused => Some(Stop::Refused),
        }
    }

    fn handle_link_frame(&mut self, shared: &Shared, size: usize) -> Option<Stop> {
        let (id, Kind::Link(pieces)) = (self.socket.id, &mut self.kind) else {
            return Some(Stop::Ended);
        };
        match pieces.add(self.received.bytes.split_to(size).freeze()) {
            None => Some(Stop::Ended),
            Some(Joined::Unfinished) => None,
            Some(Joined::Whole(frame)) => {
                let may_go_on =
                    shared.borrower.offer_frame(id, &frame) || shared.mailbox.add_frame(id, frame);
                (!may_go_on).then_some(Stop::Paused)
            }
        }
    }

    fn handle_fetch(&mut self, tools: &mut Tools, size: usize) -> Option<Stop> {
        let (id, shared, now_ms) = (self.socket.id, &*tools.shared, monotonic_ms());
        let is_too_quiet = self.is_too_quiet(shared, now_ms);
        let Kind::Consumer(Session { quotas, .. }, consumer) = &mut self.kind else {
            return Some(Stop::Refused);
        };
        if consumer.arrived_ms.is_none() && is_too_quiet {
            return Some(Stop::Refused);
        }
        let arrived_ms = *consumer.arrived_ms.get_or_insert(now_ms);
        let memory_room = (consumer.cold_room.take()).unwrap_or_else(|| shared.memory.find_room());
        let room = memory_room.min(quotas.find_fetch_room(now_ms));
        tools.read_buffers.is_busy = true;
        let mut reads = Reads {
            files: &consumer.files,
            loads: &mut consumer.loads,
            socket: &self.socket,
            memory: &shared.memory,
            buffers: &mut tools.read_buffers,
            loader: &mut tools.loader,
            expected: Vec::new(),
        };
        let request = (id, &self.received.bytes[..size]);
        match (consumer.subscription).serve(
            request,
            now_ms - arrived_ms,
            room,
            &shared.borrower,
            &mut reads,
        ) {
            None => Some(Stop::Refused),
            Some(Outcome::Wait(wait_ms)) => Some(Stop::Waiting(arrived_ms + i64::from(wait_ms))),
            Some(Outcome::Cold) => {
                consumer.cold_room = Some(memory_room);
                Some(Stop::Paused)
            }
            Some(Outcome::Respond(it))
                if it.records > LEAST_ROOM_BYTES && shared.memory.is_exhausted() =>
            {
                Some(Stop::Refused)
            }
            Some(Outcome::Respond(Response {
                mut frame,
                records,
                progress,
            })) => {
                let charge = quotas.estimate(records, now_ms);
                fetch::set_throttle_time(&mut frame, request.1, charge.throttle_ms());
                if !shared.borrower.count_response(id, &progress.sizes) {
                    return Some(Stop::Refused);
                }
                reads.queue(frame);
                shared.flush(&self.socket);
                quotas.charge(charge);
                quotas.times_withheld = match room {
                    0 => quotas.times_withheld.saturating_add(1),
                    _ => 0,
                };
                match shared.memory.is_short() {
                    true => reads.loads.clear(),
                    false => reads.read_ahead(),
                }
                tools.pacing.count(records);
                consumer.subscription.advance(progress);
                consumer.arrived_ms = None;
                self.request_ms = now_ms;
                self.received.bytes.advance(size);
                if records > 0 {
                    self.active_ms = now_ms;
                }
                None
            }
        }
    }
}

/// Whether the first frame is followed by a request with which a consumer moves to another broker.
fn precedes_move(bytes: &[u8]) -> bool {
    let size = bytes.first_chunk().map_or(0, |&it| u32::from_be_bytes(it));
    let next = bytes.get(2 * PREFIX_SIZE + size as usize..);
    let api_key = next.and_then(<[u8]>::first_chunk);
    api_key.is_some_and(|&it| MOVE_API_KEYS.contains(&i16::from_be_bytes(it)))
}

/// Like `Connection::read`, for TLS. Reads up to `most` bytes, and makes room for `wanted` bytes.
fn read_records(
    socket: &Socket,
    session: &tls::Session,
    received: &mut Received,
    tools: &mut Tools,
    (wanted, most): (usize, usize),
) -> Result<(usize, bool), Errno> {
    if session.end().is_some() {
        return Ok((0, false));
    }
    tools.ciphertext.resize(MAX_CIPHERTEXT_BYTES, 0);
    let room = &mut tools.ciphertext[..most.min(MAX_CIPHERTEXT_BYTES)];
    let size = retry_on_intr(|| rustix::io::read(socket.handle(), &mut *room))?;
    // The session may hold the first part of a record.
    let least = wanted.max(received.bytes.len() + size) + MAX_RECORD_BYTES;
    tools.buffers.make_room(received, least);
    session.decrypt(&mut room[..size], |it| received.bytes.extend_from_slice(it));
    Ok((size, size == room.len() || session.end().is_some()))
}
