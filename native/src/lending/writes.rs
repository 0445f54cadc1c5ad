//! Plans the writes to the active segment. The reference is `quorate_broker.core.log.jobs`.

use std::ops::Range;

use bytes::Bytes;

use super::spec::{Limits, LoanId, Segment};

/// The minimum preallocation. A small segment preallocates only as much as it already contains, so
/// that a thousand small partitions need little disk space.
const LEAST_PREALLOCATION: u64 = 64 << 10;
/// Writes that are not long go to blocks that were filled with zeros before, so that their sync
/// changes no metadata. The zeros cover at most this many further writes of the current size.
const ZEROED_WRITES: u64 = 32;
/// Writes below this size are synced in the append journal. A full batch of the Java producer is
/// larger, so it is written only once.
const JOURNAL_WRITE_BYTES: u64 = 12 << 10;
/// A write gets zeros and direct I/O only if its segment was synced within this time. In a
/// slower log they gain little, and a recovery would have to read all of it from the disk.
const BUSY_MS: i64 = 1_000;

/// After a consumer had to read the file, writes go through the page cache for this long.
const CACHE_MISS_MS: i64 = 10_000;

/// A job that preallocates, writes and syncs, in this order. See also `running_writes`.
pub struct Write {
    pub loan: LoanId,
    /// The range to preallocate, if the disk has space.
    pub reserve: Range<u64>,
    pub position: u64,
    pub batches: Vec<Bytes>,
    /// Zeros that follow the batches.
    pub padding: Range<u64>,
    /// The block size, if the write uses direct I/O. The write then starts at a block boundary.
    pub block_bytes: Option<u64>,
    /// The name of the segment, if the append journal may make this write durable.
    pub journal_name: Option<Bytes>,
    /// Whether the driver should call `Shard::begin_sync`, so that the next write can begin.
    pub is_long: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    Write(i32),
    Sync(i32),
}

/// Tracks how much of the segment file is preallocated and filled with zeros.
pub struct Space {
    pub allocated: u64,
    zeroed: u64,
    /// Where the last long write ended, or where the loan began. A long write gains nothing from
    /// zeros, so a log gets only as many zeros as it has had short writes since then.
    short_since: u64,
    pub is_direct: bool,
    buffered_until_ms: i64,
    busy_until_ms: i64,
    journal_name: Option<Bytes>,
}

impl Space {
    pub fn new(segment: &Segment) -> Self {
        Self {
            allocated: segment.allocated,
            journal_name: segment.journal_name.clone(),
            zeroed: 0,
            short_since: segment.size,
            is_direct: false,
            buffered_until_ms: i64::MIN,
            busy_until_ms: i64::MIN,
        }
    }

    pub fn record_cache_miss(&mut self, now_ms: i64) {
        self.buffered_until_ms = now_ms + CACHE_MISS_MS;
    }

    pub fn plan(
        &mut self,
        loan: LoanId,
        at: u64,
        batches: Vec<Bytes>,
        limits: &Limits,
        now_ms: i64,
    ) -> Write {
        let size: u64 = batches.iter().map(|batch| batch.len() as u64).sum();
        let end = at + size;
        let chunk = limits.preallocate_bytes.min(end.max(LEAST_PREALLOCATION));
        let mut padded = end;
        let is_long = size >= limits.long_write_bytes;
        let is_journaled = !is_long && size < JOURNAL_WRITE_BYTES;
        let journal_name = (self.journal_name.clone()).filter(|_| is_journaled);
        let syncs_segment = journal_name.is_none();
        let is_busy = syncs_segment && now_ms < self.busy_until_ms;
        if syncs_segment {
            self.busy_until_ms = now_ms + BUSY_MS;
        }
        if is_long {
            self.short_since = end;
        } else if is_busy && end > self.zeroed {
            let most = (size * ZEROED_WRITES).max(LEAST_PREALLOCATION).min(chunk);
            let ahead = most.min(at - self.short_since);
            padded = (end + ahead).min(limits.segment_bytes).max(end);
        }
        let is_direct = is_busy && self.is_direct && chunk > 0 && now_ms >= self.buffered_until_ms;
        if is_direct {
            padded = padded.next_multiple_of(limits.block_bytes);
        }
        self.zeroed = self.zeroed.max(padded);
        let mut reserve = 0..0;
        if padded > self.allocated {
            let target = (end + chunk).min(limits.segment_bytes).max(padded);
            if target > end {
                reserve = self.allocated..target;
            }
            self.allocated = target;
        }
        Write {
            loan,
            reserve,
            position: at,
            batches,
            padding: end..padded,
            block_bytes: is_direct.then_some(limits.block_bytes),
            journal_name,
            is_long,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lending::test_loans::{lead, make_spec};

    #[test]
    fn only_a_busy_log_gets_zeros_and_direct_io() {
        let mut spec = make_spec(lead());
        (spec.limits.preallocate_bytes, spec.limits.segment_bytes) = (1 << 20, 1 << 30);
        let mut space = Space::new(&spec.segment);
        space.is_direct = true;
        let mut plan = |at, now_ms| {
            let write = space.plan(0, at, vec![vec![1; 20_000].into()], &spec.limits, now_ms);
            (!write.padding.is_empty(), write.block_bytes.is_some())
        };
        assert_eq!(plan(1_000, 0), (false, false));
        assert_eq!(plan(21_000, BUSY_MS), (false, false));
        assert_eq!(plan(41_000, BUSY_MS + 1), (true, true));
    }

    /// Returns the size of the zeros that each of these writes adds.
    fn list_zeros(sizes: &[u64]) -> Vec<u64> {
        let mut spec = make_spec(lead());
        spec.limits.preallocate_bytes = 16 << 20;
        let mut space = Space::new(&spec.segment);
        let mut at = spec.segment.size;
        let plan = |&size: &u64| {
            let write = space.plan(0, at, vec![vec![1; size as usize].into()], &spec.limits, 0);
            at += size;
            write.padding.end - at
        };
        sizes.iter().map(plan).collect()
    }

    #[test]
    fn a_short_write_between_long_ones_gets_no_zeros() {
        assert_eq!(list_zeros(&[200_000, 80_000].repeat(10)), [0; 20]);
    }

    #[test]
    fn the_zeros_grow_while_the_writes_stay_short() {
        let mut zeros = list_zeros(&[20_000; 100]);
        zeros.retain(|&size| size > 0);
        assert_eq!(zeros, [1, 3, 7, 15, 31, 32, 32].map(|it| it * 20_000));
    }
}
