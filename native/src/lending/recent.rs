//! Caches the newest batches of a lent log for consumers. The batches stay in their receive
//! buffers.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bytes::Bytes;

use super::spec::SocketId;
use crate::wire::batch::Header;

/// The maximum size of the cache of one log.
const MAX_BYTES: u64 = 4 << 20;
/// A batch is evicted when this many newer bytes have been appended to all logs together. That also
/// limits the receive buffers that a few small batches keep in use.
const MAX_AGE_BYTES: u64 = 16 << 20;
/// A batch is also evicted after this time. On a broker with little traffic, each batch could
/// otherwise keep a whole receive buffer in use.
const MAX_AGE_MS: i64 = 5_000;
/// Batches are kept while a consumer waits, and for this long after its last request.
const KEEP_MS: i64 = 2_000;

#[derive(Clone)]
pub struct Cached {
    pub header: Header,
    pub data: Bytes,
    pub position: u64,
    /// The value of `Recent::serial` when the batch was appended.
    serial: u64,
    added_ms: i64,
}

/// Lets a consumer check without a lock whether the end of a log has changed.
#[derive(Clone)]
pub struct Watch {
    changes: Arc<AtomicU64>,
    seen: u64,
}

impl Watch {
    /// While this is true, the next commit will resume the consumer, or Python will revoke it.
    pub fn is_unchanged(&self) -> bool {
        self.changes.load(SeqCst) == self.seen
    }
}

#[derive(Default)]
pub struct Recent {
    batches: VecDeque<Cached>,
    keep_until_ms: Option<i64>,
    /// Consumers that wait for the next commit.
    waiting: BTreeSet<SocketId>,
    /// The high watermark and the last stable offset that the waiting consumers have seen.
    seen_ends: (i64, i64),
    changes: Arc<AtomicU64>,
    /// The total number of bytes that were appended to all logs.
    pub serial: u64,
}

impl Recent {
    pub fn has_consumers(&self) -> bool {
        self.keep_until_ms.is_some() || !self.waiting.is_empty()
    }

    pub fn add(&mut self, header: Header, data: &Bytes, position: u64, now_ms: i64) {
        if self.has_consumers() {
            self.batches.push_back(Cached {
                header,
                data: data.clone(),
                position,
                serial: self.serial,
                added_ms: now_ms,
            });
        }
    }

    pub fn evict(&mut self, end_position: u64, now_ms: i64) {
        if self.waiting.is_empty() && self.keep_until_ms.take_if(|it| *it <= now_ms).is_some() {
            self.batches = VecDeque::new();
        }
        let is_old = |batch: &Cached| {
            end_position - batch.position > MAX_BYTES
                || self.serial - batch.serial > MAX_AGE_BYTES
                || now_ms - batch.added_ms >= MAX_AGE_MS
        };
        let count = self.batches.partition_point(is_old);
        self.batches.drain(..count);
    }

    /// Registers a consumer to be resumed when one of the log's `ends` advances.
    pub fn add_waiting(&mut self, socket: SocketId, ends: (i64, i64)) -> Watch {
        if self.waiting.is_empty() {
            self.seen_ends = ends;
        }
        self.waiting.insert(socket);
        Watch {
            changes: Arc::clone(&self.changes),
            seen: self.changes.load(SeqCst),
        }
    }

    /// Unregisters a consumer whose connection is no longer lent.
    pub fn remove_waiting(&mut self, socket: SocketId) {
        self.waiting.remove(&socket);
    }

    /// The consumers that have something to read now.
    pub fn take_waiting(&mut self, ends: (i64, i64), now_ms: i64) -> BTreeSet<SocketId> {
        if ends <= self.seen_ends || self.waiting.is_empty() {
            return BTreeSet::new();
        }
        self.end_watches();
        self.keep_until_ms = Some(now_ms + KEEP_MS);
        std::mem::take(&mut self.waiting)
    }

    /// Invalidates all watches, because the end of the log may have changed.
    pub fn end_watches(&self) {
        self.changes.fetch_add(1, SeqCst);
    }

    /// Lists the cached batches, starting with the batch that contains `offset`. The list is empty
    /// if that batch is not cached.
    pub fn list_from(&mut self, offset: i64, now_ms: i64) -> impl Iterator<Item = &Cached> {
        self.keep_until_ms = Some(now_ms + KEEP_MS);
        let first = (self.batches).partition_point(|it| it.header.next_offset() <= offset);
        let is_here = (self.batches.get(first)).is_some_and(|it| it.header.base_offset <= offset);
        self.batches.range(first..).take_while(move |_| is_here)
    }
}
