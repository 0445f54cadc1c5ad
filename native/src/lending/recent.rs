//! Caches the newest batches of a lent log for consumers. Long batches stay in their receive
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
/// A batch is also evicted after this time, so that a quiet broker frees its receive buffers.
const MAX_AGE_MS: i64 = 5_000;
/// A shorter batch is copied, because it would keep a far larger buffer in use.
const LEAST_SHARED_BYTES: usize = 8 << 10;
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
            let data = match data.len() {
                ..LEAST_SHARED_BYTES => Bytes::copy_from_slice(data),
                _ => data.clone(),
            };
            self.batches.push_back(Cached {
                header,
                data,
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_batch_does_not_keep_its_receive_buffer_in_use() {
        let mut received = vec![0; 256 << 10];
        received[16] = 2; // the magic byte
        received[60] = 1; // the number of records
        let received = Bytes::from(received);
        let (header, _) = Header::parse_start(&received).unwrap();
        let mut recent = Recent::default();
        recent.add_waiting(1, (0, 0));
        recent.add(header, &received.slice(..100), 0, 0);
        assert_eq!(recent.list_from(0, 0).count(), 1);
        assert!(received.is_unique());
    }
}
