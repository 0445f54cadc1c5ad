//! A lent socket. One network thread reads it; any thread sends on it. Of a connection with TLS
//! only the plaintext is lent: Python reads, decrypts, encrypts and sends.

#![forbid(unsafe_code)]

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::{Buf, Bytes};
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

use super::network::{Command, Inbox};
use crate::lending::terms::SocketId;
use crate::locks::lock;

const MAX_SLICES: usize = 1024;

pub struct Socket {
    pub id: SocketId,
    /// A duplicate of Python's; None with TLS.
    handle: Option<OwnedFd>,
    /// Of the thread that reads it.
    pub inbox: Arc<Inbox>,
    /// Filled in the order of decisions, while a shard or the client is locked.
    queued: Mutex<Vec<Bytes>>,
    /// Locked during system calls, which no other lock waits for.
    sending: Mutex<Sending>,
    unsent_bytes: AtomicUsize,
}

struct Sending {
    pieces: VecDeque<Bytes>,
    /// None once it is no longer polled.
    interest: Option<EventFlags>,
}

impl Socket {
    pub fn new(id: SocketId, handle: Option<OwnedFd>, inbox: Arc<Inbox>) -> Self {
        let sending = Sending {
            pieces: VecDeque::new(),
            interest: None,
        };
        Self {
            id,
            handle,
            inbox,
            queued: Mutex::default(),
            sending: Mutex::new(sending),
            unsent_bytes: AtomicUsize::new(0),
        }
    }

    pub fn handle(&self) -> Option<BorrowedFd<'_>> {
        self.handle.as_ref().map(AsFd::as_fd)
    }

    /// It is not read yet.
    pub fn start_polling(&self) -> io::Result<()> {
        if let Some(handle) = self.handle() {
            let mut sending = lock(&self.sending);
            let (data, interest) = (EventData::new_u64(self.id), EventFlags::empty());
            epoll::add(&self.inbox.epoll, handle, data, interest)?;
            sending.interest = Some(interest);
        }
        Ok(())
    }

    /// Nothing is sent from here on.
    pub fn stop_polling(&self) {
        if let Some((handle, _)) = self.handle().zip(lock(&self.sending).interest.take()) {
            // Closing would not do: Python has the socket open, too.
            let _ = epoll::delete(&self.inbox.epoll, handle);
        }
    }

    /// For Python to send.
    pub fn take_unsent(&self) -> Vec<Bytes> {
        // Locked to the end: a flush would move what is queued to where this has looked already.
        let mut sending = lock(&self.sending);
        let mut pieces = Vec::from(std::mem::take(&mut sending.pieces));
        pieces.append(&mut lock(&self.queued));
        let size = pieces.iter().map(Bytes::len).sum();
        self.unsent_bytes.fetch_sub(size, Ordering::Relaxed);
        pieces
    }

    pub fn set_reading(&self, is_reading: bool) {
        self.set_interest(&mut lock(&self.sending), EventFlags::IN, is_reading);
    }

    pub fn unsent_bytes(&self) -> usize {
        self.unsent_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether it is the first since the last `flush`.
    pub fn queue(&self, pieces: Vec<Bytes>) -> bool {
        let size = pieces.iter().map(Bytes::len).sum();
        self.unsent_bytes.fetch_add(size, Ordering::Relaxed);
        let mut queued = lock(&self.queued);
        let is_first = queued.is_empty();
        queued.extend(pieces.into_iter().filter(|piece| !piece.is_empty()));
        is_first
    }

    /// Sends what the kernel takes; its thread sends the rest later.
    pub fn flush(&self) {
        let Some(handle) = self.handle() else {
            return self.inbox.post(Command::Flush(self.id));
        };
        let mut sending = lock(&self.sending);
        sending.pieces.extend(lock(&self.queued).drain(..));
        while sending.interest.is_some() && !sending.pieces.is_empty() {
            let pieces = sending.pieces.iter().take(MAX_SLICES);
            let slices: Vec<_> = pieces.map(|piece| IoSlice::new(piece)).collect();
            let none = &mut SendAncillaryBuffer::default();
            match sendmsg(handle, &slices, none, SendFlags::NOSIGNAL) {
                Ok(size) => self.drop_sent(&mut sending, size),
                Err(Errno::INTR) => {}
                Err(Errno::AGAIN) => break,
                Err(_) => {
                    // The stream has a gap now. Its reader finds it ended.
                    let _ = rustix::net::shutdown(handle, rustix::net::Shutdown::Both);
                    self.drop_sent(&mut sending, usize::MAX);
                }
            }
        }
        let has_more = !sending.pieces.is_empty();
        self.set_interest(&mut sending, EventFlags::OUT, has_more);
    }

    fn drop_sent(&self, sending: &mut Sending, mut size: usize) {
        while let Some(piece) = sending.pieces.front_mut().filter(|_| size > 0) {
            let sent = size.min(piece.len());
            piece.advance(sent);
            size -= sent;
            self.unsent_bytes.fetch_sub(sent, Ordering::Relaxed);
            if piece.is_empty() {
                sending.pieces.pop_front();
            }
        }
    }

    fn set_interest(&self, sending: &mut Sending, flag: EventFlags, is_set: bool) {
        let changed = (sending.interest.as_mut()).filter(|it| it.contains(flag) != is_set);
        if let Some((handle, interest)) = self.handle().zip(changed) {
            interest.set(flag, is_set);
            // Fails only for a socket that is not polled.
            let data = EventData::new_u64(self.id);
            let _ = epoll::modify(&self.inbox.epoll, handle, data, *interest);
        }
    }
}
