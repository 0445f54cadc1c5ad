//! Keeps, rewrites or empties each batch, and joins the gaps. The reference is `cleaner_filter`.

use std::collections::HashSet;

use super::entry::{ABORT, COMMIT, Decode, Entry, Malformed};
use super::key_map::KeyMap;
use super::transactions::{Outcome, Transactions};
use crate::wire::records::Record;

/// Timestamps below this magnitude can be rebased on a delete horizon without an overflow.
const GREATEST_TIME: i64 = 1 << 61;

#[derive(Clone, Copy)]
pub struct Rules {
    pub wall_ms: i64,
    pub delete_retention_ms: i64,
    pub start_offset: i64,
    pub held_by_all: i64,
}

impl Rules {
    fn is_past_horizon(&self, entry: &Entry) -> bool {
        (entry.find_delete_horizon()).is_some_and(|horizon| horizon <= self.wall_ms)
            && entry.next_offset() <= self.held_by_all
    }

    fn find_horizon(&self) -> i64 {
        (self.wall_ms.saturating_add(self.delete_retention_ms)).min(GREATEST_TIME)
    }

    /// The delete horizon for a batch that has a tombstone and no horizon yet.
    fn find_new_horizon(&self, entry: &Entry, kept: &[Record]) -> Option<i64> {
        let fits = |time: i64| -GREATEST_TIME < time && time < GREATEST_TIME;
        let is_due = entry.find_delete_horizon().is_none()
            && kept.iter().any(|record| record.value.is_none())
            && fits(entry.base_timestamp)
            && kept.iter().all(|record| fits(record.timestamp_delta));
        is_due.then(|| self.find_horizon())
    }
}

enum Verdict {
    Keep,
    Replace(Vec<u8>),
    /// The batch loses its records, but keeps its producer.
    Empty,
    Gap,
}

pub struct Filter {
    pub records_removed: u64,
    pub tombstones_removed: u64,
    /// The end of the last batch that has lost a tombstone or a marker, or 0.
    pub purged_to: i64,
    /// The earliest delete horizon of the remaining tombstones that a cleaning can remove.
    pub next_purge_ms: i64,
    rules: Rules,
    tombstones_stay: bool,
    /// The producers whose current transaction still has a batch in the log.
    remaining: HashSet<i64>,
    /// The gap at the end of the output, which may still grow.
    gap: Option<Entry<'static>>,
    /// Whether the current segment's output differs from its input.
    has_changed: bool,
}

impl Filter {
    pub fn new(rules: Rules) -> Self {
        Self {
            records_removed: 0,
            tombstones_removed: 0,
            purged_to: 0,
            next_purge_ms: i64::MAX,
            rules,
            tombstones_stay: false,
            remaining: HashSet::new(),
            gap: None,
            has_changed: false,
        }
    }

    /// Appends what replaces the next entry.
    pub fn apply(
        &mut self,
        entry: &Entry,
        keys: &KeyMap,
        transactions: &Transactions,
        decode: Decode,
        output: &mut Vec<u8>,
    ) -> Result<(), Malformed> {
        let verdict = if entry.is_internal() || entry.base_offset >= keys.end_offset {
            Verdict::Keep
        } else if entry.is_control() {
            self.judge_marker(entry, decode)?
        } else {
            match self.judge_batch(entry, keys, transactions.find_outcome(entry), decode)? {
                Verdict::Empty if !transactions.is_last(entry) => Verdict::Gap,
                verdict => {
                    if entry.is_transactional() {
                        self.remaining.insert(entry.producer_id);
                    }
                    verdict
                }
            }
        };
        self.write(entry, verdict, output);
        Ok(())
    }

    /// Returns the last bytes of a new segment, and whether it differs from its input.
    pub fn end_segment(&mut self) -> (Vec<u8>, bool) {
        let mut output = Vec::new();
        self.write_gap(&mut output);
        (output, std::mem::take(&mut self.has_changed))
    }

    /// Keeps all further tombstones and markers.
    pub fn stop_purging(&mut self) {
        self.rules.held_by_all = 0;
    }

    fn judge_marker(&mut self, entry: &Entry, decode: Decode) -> Result<Verdict, Malformed> {
        if self.remaining.remove(&entry.producer_id) {
            return Ok(Verdict::Keep);
        }
        let is_removable = entry.is_marker(COMMIT, decode) || entry.is_marker(ABORT, decode);
        if !is_removable {
            return Ok(Verdict::Keep);
        }
        if self.rules.is_past_horizon(entry) {
            self.purged_to = entry.next_offset();
            return Ok(Verdict::Gap);
        }
        if entry.find_delete_horizon().is_some() {
            return Ok(Verdict::Keep);
        }
        let horizon = Some(self.rules.find_horizon());
        let stamped = entry.read_records(decode, |records| entry.rebuild(records, horizon));
        stamped.ok_or(Malformed)?.map(Verdict::Replace)
    }

    fn judge_batch(
        &mut self,
        entry: &Entry,
        keys: &KeyMap,
        outcome: Outcome,
        decode: Decode,
    ) -> Result<Verdict, Malformed> {
        if entry.count == 0 || outcome == Outcome::Aborted {
            self.records_removed += entry.count as u64;
            return Ok(Verdict::Empty);
        }
        let verdict = match outcome {
            Outcome::Open => None,
            _ => entry.read_records(decode, |records| self.judge_records(entry, records, keys)),
        };
        self.tombstones_stay |= verdict.is_none();
        verdict.unwrap_or(Ok(Verdict::Keep))
    }

    fn judge_records(
        &mut self,
        entry: &Entry,
        records: &[Record],
        keys: &KeyMap,
    ) -> Result<Verdict, Malformed> {
        let digests: Vec<_> = (records.iter().map(|it| Some(keys.digest(it.key?)))).collect();
        keys.prefetch(digests.iter().flatten().copied());
        let mut kept = Vec::with_capacity(records.len());
        for (record, digest) in records.iter().zip(digests) {
            let offset = entry.find_offset(record);
            let is_newest = digest.is_some_and(|digest| !keys.is_shadowed(digest, offset));
            if is_newest && offset >= self.rules.start_offset {
                kept.push(*record);
            }
        }
        if self.rules.is_past_horizon(entry) && !self.tombstones_stay {
            let before = kept.len();
            kept.retain(|record| record.value.is_some());
            self.tombstones_removed += (before - kept.len()) as u64;
            if kept.len() < before {
                self.purged_to = entry.next_offset();
            }
        }
        self.records_removed += (records.len() - kept.len()) as u64;
        let new_horizon = self.rules.find_new_horizon(entry, &kept);
        if !self.tombstones_stay && kept.iter().any(|record| record.value.is_none()) {
            let horizon = new_horizon.or(entry.find_delete_horizon());
            self.next_purge_ms = self.next_purge_ms.min(horizon.unwrap_or(i64::MAX));
        }
        match new_horizon {
            _ if kept.is_empty() => Ok(Verdict::Empty),
            None if kept.len() == records.len() => Ok(Verdict::Keep),
            horizon => entry.rebuild(&kept, horizon).map(Verdict::Replace),
        }
    }

    fn write(&mut self, entry: &Entry, verdict: Verdict, output: &mut Vec<u8>) {
        if matches!(verdict, Verdict::Gap) && self.extend_gap(entry) {
            self.has_changed = true;
            return;
        }
        self.write_gap(output);
        match verdict {
            Verdict::Keep => output.extend_from_slice(entry.bytes),
            Verdict::Replace(batch) => {
                self.has_changed = true;
                output.extend_from_slice(&batch);
            }
            Verdict::Empty => {
                let empty = entry.without_records();
                self.has_changed |= !entry.is_stored_as(&empty);
                empty.write(&[], output);
            }
            Verdict::Gap => {
                let gap = Entry::gap(entry.base_offset, entry.last_offset_delta, entry.term);
                self.has_changed |= !entry.is_stored_as(&gap);
                self.gap = Some(gap);
            }
        }
    }

    /// Adds the entry's offsets to the gap before it, if the term and the length allow that.
    fn extend_gap(&mut self, entry: &Entry) -> bool {
        let is_adjacent = |gap: &Entry| gap.next_offset() == entry.base_offset;
        let Some(gap) = (self.gap.as_mut()).filter(|it| it.term == entry.term && is_adjacent(it))
        else {
            return false;
        };
        let delta = i32::try_from(entry.next_offset() - 1 - gap.base_offset);
        delta.map(|delta| gap.last_offset_delta = delta).is_ok()
    }

    fn write_gap(&mut self, output: &mut Vec<u8>) {
        if let Some(gap) = self.gap.take() {
            gap.write(&[], output);
        }
    }
}
