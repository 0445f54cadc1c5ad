//! A lent socket. One network thread reads it; any thread sends on it.

#![forbid(unsafe_code)]

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, send, sendmsg};

use super::network::{Command, Inbox};
use super::piece::{FilePiece, Piece};
use crate::lending::backlogs::{Backlog, Backlogs};
use crate::lending::send_queue::{Pace, Queued, SendQueue};
use crate::lending::spec::SocketId;
use crate::locks::lock;
use crate::tls;

const MAX_SLICES: usize = 1024;
/// The maximum number of bytes that are encrypted for one system call.
const SEALED_BYTES: usize = 256 << 10;

thread_local! {
    static SEALED: RefCell<Vec<u8>> = RefCell::default();
}

/// The socket and the TLS session of a lent connection.
pub struct Stream {
    /// Python's own descriptor, which must not be used after `Socket::stop_polling`.
    pub handle: BorrowedFd<'static>,
    pub tls: Option<Arc<tls::Session>>,
}

#[cfg_attr(test, derive(Default))]
pub struct Unsent {
    /// The unsent part of TLS records that are already encrypted. It must be sent first.
    pub ciphertext: Bytes,
    pub pieces: Vec<Bytes>,
}

pub struct Socket {
    pub id: SocketId,
    pub stream: Stream,
    /// The inbox of the thread that reads this socket.
    pub inbox: Arc<Inbox>,
    /// Filled in the order of decisions, while a shard or the client is locked.
    queued: Mutex<Vec<Bytes>>,
    /// Like `queued`, for the frames of a link that wait for their turns.
    appends: Mutex<Vec<Queued>>,
    /// Locked during system calls, which no other lock waits for.
    sending: Mutex<Sending>,
    unsent_bytes: AtomicUsize,
    /// The time at which the last bytes arrived, on a connection to another broker.
    pub received_ms: AtomicI64,
}

struct Sending {
    ciphertext: Bytes,
    pieces: VecDeque<Piece>,
    /// Whether sending waits for `load_unsent`.
    is_loading: bool,
    /// None once it is no longer polled.
    interest: Option<EventFlags>,
    link: Option<Box<Link>>,
}

/// What only a connection to another broker has.
struct Link {
    queue: SendQueue,
    backlogs: Arc<Backlogs>,
    reported: Option<Backlog>,
}

impl Link {
    /// Returns whether producers may go on.
    fn report(&mut self, id: SocketId) -> bool {
        let backlog = self.queue.find_backlog();
        let has_room = backlog != self.reported && self.backlogs.set(id, backlog.as_ref());
        self.reported = backlog;
        has_room
    }
}

impl Sending {
    fn add(&mut self, pieces: impl IntoIterator<Item = Bytes>) {
        let pieces = pieces.into_iter().filter(|piece| !piece.is_empty());
        self.pieces.extend(pieces.map(Piece::Memory));
    }

    fn has_more(&self) -> bool {
        !self.pieces.is_empty() || !self.ciphertext.is_empty()
    }

    /// The kernel fills its last packet buffer up to 64 KiB, whatever its limit on unsent bytes is.
    /// `EOR` prevents that on a link whose pieces are shorter.
    fn choose_flags(&self) -> SendFlags {
        match &self.link {
            Some(link) if link.queue.pace.piece_bytes < 64 << 10 => {
                SendFlags::NOSIGNAL | SendFlags::EOR
            }
            _ => SendFlags::NOSIGNAL,
        }
    }
}

impl Socket {
    pub fn new(id: SocketId, stream: Stream, inbox: Arc<Inbox>) -> Self {
        let sending = Sending {
            ciphertext: Bytes::new(),
            pieces: VecDeque::new(),
            is_loading: false,
            interest: None,
            link: None,
        };
        Self {
            id,
            stream,
            inbox,
            queued: Mutex::default(),
            appends: Mutex::default(),
            sending: Mutex::new(sending),
            unsent_bytes: AtomicUsize::new(0),
            received_ms: AtomicI64::new(i64::MIN),
        }
    }

    /// Gives the socket a queue for appends, which reports to `backlogs`.
    pub fn make_link(&self, backlogs: Arc<Backlogs>) {
        lock(&self.sending).link = Some(Box::new(Link {
            queue: SendQueue::default(),
            backlogs,
            reported: None,
        }));
    }

    pub fn set_pace(&self, pace: Pace) {
        if let Some(link) = &mut lock(&self.sending).link {
            link.queue.pace = pace;
        }
    }

    pub fn has_frames(&self, group: &[u8]) -> bool {
        (lock(&self.sending).link.as_ref()).is_some_and(|it| it.queue.has_frames(group))
    }

    pub fn handle(&self) -> BorrowedFd<'_> {
        self.stream.handle
    }

    /// Registers the socket with epoll, but does not start reading.
    pub fn start_polling(&self) -> io::Result<()> {
        let mut sending = lock(&self.sending);
        let (data, interest) = (EventData::new_u64(self.id), EventFlags::empty());
        epoll::add(&self.inbox.epoll, self.handle(), data, interest)?;
        sending.interest = Some(interest);
        Ok(())
    }

    /// Ends a TLS stream with its alert, if the kernel takes all that comes before the alert.
    /// Otherwise Python gets the rest from `take_unsent`, and sends the alert after it.
    pub fn end_stream(&self) {
        let Some(session) = &self.stream.tls else {
            return;
        };
        self.flush();
        let mut sending = lock(&self.sending);
        if sending.has_more() {
            return;
        }
        let mut alert = Vec::new();
        session.close(&mut alert);
        sending.ciphertext = alert.into();
        drop(sending);
        self.flush();
    }

    /// Removes the socket from epoll. Afterwards, nothing is encrypted or sent.
    pub fn stop_polling(&self) {
        let mut sending = lock(&self.sending);
        if let Some(link) = sending.link.take() {
            link.backlogs.set(self.id, None);
        }
        if sending.interest.take().is_some() {
            let _ = epoll::delete(&self.inbox.epoll, self.handle());
        }
    }

    /// Returns the bytes that Python still has to send, up to the first ones that are in a file.
    pub fn take_unsent(&self) -> Unsent {
        // Keep the lock, or a concurrent flush could move queued bytes to `sending` unnoticed.
        let mut sending = lock(&self.sending);
        sending.add(lock(&self.queued).drain(..));
        let pieces = sending
            .pieces
            .iter()
            .map_while(Piece::in_memory)
            .cloned()
            .collect();
        self.drop_sent(&mut sending, usize::MAX);
        let ciphertext = std::mem::take(&mut sending.ciphertext);
        Unsent { ciphertext, pieces }
    }

    /// Returns whether any unsent bytes are only in a file. If so, it has them loaded, and
    /// `Command::Resume` follows.
    pub fn leave_files(&self) -> bool {
        let mut sending = lock(&self.sending);
        let has_files = sending.pieces.iter().any(|it| it.in_file().is_some());
        if has_files {
            self.ask_for_load(&mut sending);
        }
        has_files
    }

    fn ask_for_load(&self, sending: &mut Sending) {
        if !std::mem::replace(&mut sending.is_loading, true) {
            self.inbox.post(Command::Load(self.id));
        }
    }

    /// Moves the unsent bytes from their files into memory, and sends them. It waits for the disk.
    pub fn load_unsent(&self) {
        let sending = lock(&self.sending);
        let files: Vec<_> = sending
            .pieces
            .iter()
            .flat_map(Piece::in_file)
            .cloned()
            .collect();
        drop(sending);
        let loaded: Option<Vec<_>> = files.iter().map(FilePiece::load).collect();
        let mut sending = lock(&self.sending);
        sending.is_loading = false;
        match loaded {
            Some(loaded) => {
                let places = sending
                    .pieces
                    .iter_mut()
                    .filter(|it| it.in_file().is_some());
                (places.zip(loaded)).for_each(|(place, bytes)| *place = Piece::Memory(bytes));
            }
            // Python may have closed the descriptor already.
            None if sending.interest.is_none() => {}
            None => self.break_stream(&mut sending),
        }
        drop(sending);
        self.flush();
    }

    pub fn set_reading(&self, is_reading: bool) {
        let mut sending = lock(&self.sending);
        self.set_interest(&mut sending, EventFlags::ONESHOT, false);
        self.set_interest(&mut sending, EventFlags::IN, is_reading);
    }

    /// Stops the events of a broken socket, which epoll would repeat, until `set_reading`.
    pub fn mute(&self) {
        self.set_interest(&mut lock(&self.sending), EventFlags::ONESHOT, true);
    }

    pub fn unsent_bytes(&self) -> usize {
        self.unsent_bytes.load(Ordering::Relaxed)
    }

    /// Like `unsent_bytes`, including the records that are encrypted already.
    pub fn count_held_bytes(&self) -> usize {
        self.unsent_bytes() + lock(&self.sending).ciphertext.len()
    }

    /// Queues frames. Returns true if the queue was empty, in which case the caller must `flush`.
    pub fn queue(&self, pieces: Vec<Bytes>) -> bool {
        let size = pieces.iter().map(Bytes::len).sum();
        self.unsent_bytes.fetch_add(size, Ordering::Relaxed);
        let mut queued = lock(&self.queued);
        let is_first = queued.is_empty();
        queued.extend(pieces.into_iter().filter(|piece| !piece.is_empty()));
        is_first
    }

    /// Queues a consumer's response, on the socket's own thread. The caller must `flush`.
    pub fn queue_response(&self, pieces: impl Iterator<Item = Piece>) {
        let mut sending = lock(&self.sending);
        for piece in pieces.filter(|piece| piece.size() > 0) {
            self.unsent_bytes.fetch_add(piece.size(), Ordering::Relaxed);
            sending.pieces.push_back(piece);
        }
    }

    /// Like `queue`, for a frame that waits for its turn.
    pub fn queue_append(&self, frame: Queued) -> bool {
        let mut appends = lock(&self.appends);
        appends.push(frame);
        appends.len() == 1
    }

    /// Sends as much as the kernel accepts. The socket's thread sends the rest later. Returns whether
    /// a backlog has ended, in which case the caller has to resume the producers.
    pub fn flush(&self) -> bool {
        let mut sending = lock(&self.sending);
        sending.add(lock(&self.queued).drain(..));
        let is_idle = !sending.has_more();
        self.take_from_queue(&mut sending, |queue| {
            queue.add_all(std::mem::take(&mut lock(&self.appends)), is_idle)
        });
        while sending.interest.is_some()
            && !sending.is_loading
            && (sending.has_more() || self.take_from_queue(&mut sending, SendQueue::take))
        {
            let sent = match &self.stream.tls {
                None => self.send_pieces(&mut sending),
                Some(session) => self.send_records(&mut sending, session),
            };
            match sent {
                Ok(()) | Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => self.break_stream(&mut sending),
            }
        }
        let has_more = sending.has_more() && !sending.is_loading;
        self.set_interest(&mut sending, EventFlags::OUT, has_more);
        (sending.link.as_mut()).is_some_and(|link| link.report(self.id))
    }

    /// Closes a stream that has lost bytes. The reading thread will notice that.
    fn break_stream(&self, sending: &mut Sending) {
        let _ = rustix::net::shutdown(self.handle(), rustix::net::Shutdown::Both);
        sending.ciphertext.clear();
        self.drop_sent(sending, usize::MAX);
    }

    /// Returns whether `take` has returned anything to send.
    fn take_from_queue(
        &self,
        sending: &mut Sending,
        take: impl FnOnce(&mut SendQueue) -> Vec<Bytes>,
    ) -> bool {
        let Some(link) = &mut sending.link else {
            return false;
        };
        let pieces = take(&mut link.queue);
        let size = pieces.iter().map(Bytes::len).sum();
        self.unsent_bytes.fetch_add(size, Ordering::Relaxed);
        sending.add(pieces);
        size > 0
    }

    fn send_pieces(&self, sending: &mut Sending) -> Result<(), Errno> {
        if let Some(piece) = sending.pieces.front().and_then(Piece::in_file) {
            match piece.send(self.handle())? {
                Some(size) => self.drop_sent(sending, size),
                None => self.ask_for_load(sending),
            }
            return Ok(());
        }
        let pieces = sending.pieces.iter().map_while(Piece::in_memory);
        let slices: Vec<_> = pieces
            .take(MAX_SLICES)
            .map(|piece| IoSlice::new(piece))
            .collect();
        let mut flags = sending.choose_flags();
        let precedes_file =
            (sending.pieces.get(slices.len())).is_some_and(|it| it.in_file().is_some());
        flags.set(SendFlags::MORE, precedes_file);
        let size = sendmsg(
            self.handle(),
            &slices,
            &mut SendAncillaryBuffer::default(),
            flags,
        )?;
        self.drop_sent(sending, size);
        Ok(())
    }

    /// Encrypts only as fast as the other end reads.
    fn send_records(&self, sending: &mut Sending, session: &tls::Session) -> Result<(), Errno> {
        if !sending.ciphertext.is_empty() {
            let size = send(self.handle(), &sending.ciphertext, sending.choose_flags())?;
            sending.ciphertext = match size == sending.ciphertext.len() {
                true => Bytes::new(), // frees its memory
                false => sending.ciphertext.slice(size..),
            };
            return Ok(());
        }
        SEALED.with_borrow_mut(|records| {
            let mut left = SEALED_BYTES;
            let parts = sending.pieces.iter().map_while(|piece| {
                let piece = piece.in_memory()?;
                let part = &piece[..left.min(piece.len())];
                left -= part.len();
                (!part.is_empty()).then_some(part)
            });
            records.clear();
            session.encrypt(parts, records);
            if records.is_empty() {
                // The session has failed or is closed, so these pieces can never be sent.
                self.drop_sent(sending, usize::MAX);
                return Ok(());
            }
            self.drop_sent(sending, SEALED_BYTES - left);
            let sent = send(self.handle(), records, sending.choose_flags());
            sending.ciphertext = Bytes::copy_from_slice(&records[sent.unwrap_or(0)..]);
            sent.map(drop)
        })
    }

    fn drop_sent(&self, sending: &mut Sending, mut size: usize) {
        while let Some(piece) = sending.pieces.front_mut().filter(|_| size > 0) {
            let sent = size.min(piece.size());
            piece.advance(sent);
            size -= sent;
            self.unsent_bytes.fetch_sub(sent, Ordering::Relaxed);
            if piece.size() == 0 {
                sending.pieces.pop_front();
            }
        }
    }

    fn set_interest(&self, sending: &mut Sending, flag: EventFlags, is_set: bool) {
        let changed = (sending.interest.as_mut()).filter(|it| it.contains(flag) != is_set);
        if let Some(interest) = changed {
            interest.set(flag, is_set);
            // Fails only for a socket that is not polled.
            let data = EventData::new_u64(self.id);
            let _ = epoll::modify(&self.inbox.epoll, self.handle(), data, *interest);
        }
    }
}
