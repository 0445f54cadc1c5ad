//! Reads the files of a consumer's subscription, without making a network thread wait for the disk.
//!
//! Data in the page cache is read immediately, and other data is loaded by another thread. After a
//! direct read, that thread also reads ahead for the consumer's next request.

#![forbid(unsafe_code)]

use std::sync::Arc;

use super::buffers::{Buffers, Received};
use super::loader::{Extent, Load, Loader};
use super::memory::{LEAST_ROOM_BYTES, Memory};
use super::piece::Piece;
use super::read_file::ReadFile;
use super::socket::Socket;
use crate::lending::subscription::{Cursor, Files, Read, Subscription};
use crate::wire::fetch::Part;

/// The limit on read-ahead for one consumer.
const MAX_AHEAD_BYTES: usize = 16 << 20;

pub struct Consumer {
    pub subscription: Subscription,
    pub files: Vec<Arc<ReadFile>>,
    /// When the request at the front of the buffer arrived.
    pub arrived_ms: Option<i64>,
    /// The memory that this request was given, while it waits for its loads.
    pub cold_room: Option<usize>,
    /// The running and finished loads whose bytes have not been sent yet.
    pub loads: Vec<Arc<Load>>,
}

/// The reads for one attempt at a response.
pub struct Reads<'a> {
    pub files: &'a [Arc<ReadFile>],
    pub loads: &'a mut Vec<Arc<Load>>,
    pub socket: &'a Arc<Socket>,
    pub memory: &'a Memory,
    pub buffers: &'a mut Buffers,
    pub loader: &'a mut Loader,
    /// What the request after this one will read, each with the end of its file's records.
    pub expected: Vec<(Extent, u64)>,
}

impl Files for Reads<'_> {
    fn read(&mut self, cursor: Cursor, least: usize, size: usize, end: u64) -> Option<Read> {
        let (file, position) = (self.files.get(cursor.file)?, cursor.position);
        let mut loads = self.loads.iter();
        if let Some(load) = loads.rfind(|load| load.covers(file, position, least)) {
            return load.read(position, size);
        }
        if size > LEAST_ROOM_BYTES && !self.memory.has_room_for(size) {
            return None; // Python lets the request wait for memory
        }
        let is_direct = file.prefers_direct(position + size as u64, end);
        if !is_direct {
            let mut buffer = Received::default();
            self.buffers.make_room(&mut buffer, size);
            let is_read = file.read_cached(&mut buffer.bytes, position, size);
            let bytes = buffer.bytes.split().freeze();
            self.buffers.release(&mut buffer);
            if is_read && self.socket.stream.tls.is_none() && file.may_send() {
                return Some(Read::Sendable(bytes));
            } else if is_read {
                return Some(Read::Done(bytes));
            }
        }
        let extent = Extent {
            file: Arc::clone(file),
            position,
            size,
        };
        self.start(extent, is_direct)?.read(position, size)
    }

    fn expect(&mut self, cursor: Cursor, size: usize, end: u64) {
        if let Some(file) = self.files.get(cursor.file) {
            let extent = Extent {
                file: Arc::clone(file),
                position: cursor.position,
                size,
            };
            self.expected.push((extent, end));
        }
    }
}

impl Reads<'_> {
    /// Queues the response that was built from these reads. The caller must flush the socket.
    pub fn queue(&self, frame: Vec<Part>) {
        self.socket
            .queue_response(frame.into_iter().map(|part| match part {
                Part::Memory(bytes) => Piece::Memory(bytes),
                Part::File(span) => Piece::of_file(&self.files[span.file], span),
            }));
    }

    /// Drops the loads of a response that was sent, and reads ahead after each direct read. For
    /// other reads, the kernel does the read-ahead.
    pub fn read_ahead(mut self) {
        for (next, end) in std::mem::take(&mut self.expected) {
            let (file, position, size) = (&next.file, next.position, next.size);
            let is_of_file = |load: &Arc<Load>| Arc::ptr_eq(&load.extent.file, file);
            let was_direct = self.loads.iter().any(|it| is_of_file(it) && it.is_direct);
            self.loads.retain(|load| !is_of_file(load));
            if !was_direct {
                continue;
            }
            file.record_direct_read(position);
            let ahead: usize = self.loads.iter().map(|load| load.extent.size).sum();
            let has_room = ahead + size <= MAX_AHEAD_BYTES && self.loader.has_room();
            if size > 0 && has_room && file.prefers_direct(position + size as u64, end) {
                self.start(next, true);
            }
        }
    }

    fn start(&mut self, extent: Extent, is_direct: bool) -> Option<Arc<Load>> {
        let load = (self.loader).start(extent, is_direct, self.buffers, self.socket)?;
        self.loads.push(Arc::clone(&load));
        Some(load)
    }
}
