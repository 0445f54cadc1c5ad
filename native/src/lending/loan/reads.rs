//! Shows consumers the visible end of a lent log, on a leader or on a follower.

use std::collections::BTreeSet;

use super::Loan;
use crate::lending::spec::SocketId;
use crate::lending::subscription::{End, Query};
use crate::wire::fields::require;

impl Loan {
    /// Returns the high watermark and the last stable offset. Returns None until the entries from
    /// before the loan are settled, because only Python knows their offsets.
    fn find_ends(&mut self) -> Option<(i64, i64)> {
        require(self.settled_index() >= self.lent_index)?;
        self.transactions.settle(self.settled_index());
        let end = self.spec.next_offset - (self.spec.last_index - self.visible_index());
        let unstable = self.transactions.first_unstable_offset();
        Some((end, unstable.map_or(end, |offset| offset.min(end))))
    }

    fn find_position_after(&self, index: i64) -> u64 {
        let next = self.entries.get(self.count_to(index));
        next.map_or(self.spec.segment.size, |entry| entry.position)
    }

    /// Returns the end of the log and the requested batches that are in memory. If the consumer has
    /// nothing to read, or asks for no batch, the next commit resumes it.
    pub fn read(&mut self, query: Query, now_ms: i64) -> Option<End> {
        let ends = self.find_ends().filter(|_| !self.is_stopped)?;
        let position = self.find_position_after(self.visible_index());
        let mut end = End::without_batches(ends.0, ends.1, position);
        end.unwritten_bytes = position - self.find_position_after(self.settled_index());
        self.add_batches(&mut end, query, now_ms);
        if query.offset >= end.find_offset(query) || query.limit.is_none() {
            end.watch = Some(self.recent.add_waiting(query.socket, ends));
            return Some(end);
        }
        if query.reads_committed {
            end.aborts = self.transactions.list_aborts(query.offset);
        }
        if end.batches.is_empty() {
            self.space.record_cache_miss(now_ms);
        }
        Some(end)
    }

    /// The cache may lack entries that are not written yet, so these are the second choice.
    fn add_batches(&mut self, end: &mut End, query: Query, now_ms: i64) {
        let mut cached = self.recent.list_from(query.offset, now_ms).peekable();
        let first = (self.entries).partition_point(|it| it.header.next_offset() <= query.offset);
        let is_held = cached.peek().is_none()
            && (self.entries.get(first)).is_some_and(|it| it.header.base_offset <= query.offset);
        let held = self.entries.range(first..).take_while(|_| is_held);
        let batches = (cached.map(|it| (it.header, &it.data, it.position)))
            .chain(held.map(|it| (it.header, &it.data, it.position)));
        let (end_offset, mut size) = (end.find_offset(query), 0);
        for (header, data, position) in batches {
            size += data.len();
            let fits = (query.limit).is_some_and(|limit| size <= limit || end.batches.is_empty());
            if !fits || header.base_offset >= end_offset {
                break;
            }
            end.batches.push((header, data.clone(), position));
        }
    }

    /// Returns the waiting consumers that may have something to read now.
    pub fn take_consumers(&mut self, now_ms: i64) -> BTreeSet<SocketId> {
        let ends = self.find_ends().unwrap_or((-1, -1));
        self.recent.take_waiting(ends, now_ms)
    }
}
