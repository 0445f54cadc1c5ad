//! What Python has to know of entries that it never sees: their part of the sparse index, and the
//! last batches of their producers. The references are `quorate_broker.log.index` and
//! `partition.producers`.

use std::collections::{BTreeMap, VecDeque};

use bytes::BufMut;

use super::loan::Entry;
use crate::wire::batch::HEADER_SIZE;

/// So many batches of a producer are recognized as duplicates.
const WINDOW: usize = 5;

/// The state of a sparse index behind its last entry.
#[derive(Clone, Copy)]
pub struct IndexTail {
    pub interval: u64,
    pub next_position: u64,
    pub header_crc: u32,
    pub max_timestamp: i64,
}

impl IndexTail {
    /// Appends to `entries` what the index gains by this batch.
    pub fn note(&mut self, entry: &Entry, entries: &mut Vec<u8>) {
        if entry.position >= self.next_position {
            let begin = entries.len();
            entries.put_i64(entry.header.base_offset);
            entries.put_i64(entry.first_index());
            entries.put_i64(self.max_timestamp);
            entries.put_u64(entry.position);
            entries.put_u32(self.header_crc);
            entries.put_u32(crc32c::crc32c(&entries[begin..]));
            self.header_crc = 0;
            self.next_position = entry.position + self.interval;
        }
        self.header_crc = crc32c::crc32c_append(self.header_crc, &entry.data[..HEADER_SIZE]);
        self.max_timestamp = self.max_timestamp.max(entry.header.max_timestamp);
    }
}

/// The last index and the header of a batch.
pub type Written = (i64, [u8; HEADER_SIZE]);

pub struct Summary {
    pub records: i64,
    pub size: u64,
    pub first_timestamp: i64,
    pub index_entries: Vec<u8>,
    pub index: IndexTail,
    producers: BTreeMap<i64, VecDeque<Written>>,
}

impl Summary {
    pub fn new(index: IndexTail, first: &Entry) -> Self {
        Self {
            records: 0,
            size: 0,
            first_timestamp: first.header.max_timestamp,
            index_entries: Vec::new(),
            index,
            producers: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, entry: &Entry) {
        self.records += entry.header.count;
        self.size += entry.data.len() as u64;
        self.index.note(entry, &mut self.index_entries);
        if let (Some(sequence), Some(header)) = (entry.header.sequence, entry.data.first_chunk()) {
            let window = self.producers.entry(sequence.producer_id).or_default();
            if window.len() == WINDOW {
                window.pop_front();
            }
            window.push_back((entry.last_index, *header));
        }
    }

    /// In the order of the log.
    pub fn list_producers_batches(&self) -> Vec<Written> {
        let mut batches: Vec<_> = self.producers.values().flatten().copied().collect();
        batches.sort_unstable_by_key(|&(last_index, _)| last_index);
        batches
    }
}
