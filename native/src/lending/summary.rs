//! Summarizes batches that Python never reads. A summary contains their index entries, the last
//! batches of each producer, and the positions where transactions begin and end. The Python
//! equivalents are `quorate_broker.core.log.segments.index` and `partition.derived_state`.
//!
//! A committed transaction is left out if Python's tables would keep no trace of it, so the size of
//! a summary depends on the number of producers, and not on the number of their commits.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use bytes::{BufMut, Bytes};

use super::loan::Entry;
use crate::wire::batch::{HEADER_SIZE, Kind, NO_TIME};

/// The number of a producer's most recent batches whose retries are recognized as duplicates.
const WINDOW: usize = 5;

/// The state of a sparse index after its last entry.
#[derive(Clone, Copy)]
pub struct IndexTail {
    pub interval: u64,
    pub next_position: u64,
    pub header_crc: u32,
    pub max_timestamp: i64,
}

impl IndexTail {
    /// Updates the index for this batch, and appends any new index entry to `entries`.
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

#[derive(Default)]
struct Producer {
    /// The last index and the header of each recent batch.
    last_batches: VecDeque<(i64, [u8; HEADER_SIZE])>,
    /// The producer id and epoch of the last batch, if that batch is transactional.
    transaction: Option<(i64, i16)>,
    /// The epoch of `last_batches`.
    epoch: i16,
    /// The boundaries since the last marker. None until the summary has a marker of the producer,
    /// because Python may know the beginning of the transaction.
    current: Option<Vec<i64>>,
    /// The boundaries of each transaction that may be left out. The last one is its marker.
    committed: VecDeque<Vec<i64>>,
}

impl Producer {
    /// Records a marker, and removes the transactions that it makes redundant from `boundaries`.
    /// An abort stores the last stable offset, so the transactions around it are kept.
    fn end(&mut self, index: i64, last_abort: i64, boundaries: &mut BTreeMap<i64, Bytes>) {
        let needed = self.last_batches.front().map_or(index, |it| it.0);
        let count = (self.committed).partition_point(|it| it.last() < Some(&needed));
        for redundant in self.committed.drain(..count).flatten() {
            boundaries.remove(&redundant);
        }
        if let Some(mut indexes) = self.current.replace(Vec::new()) {
            indexes.push(index);
            self.committed
                .extend((indexes[0] > last_abort).then_some(indexes));
        }
    }
}

pub struct Summary {
    pub records: i64,
    pub size: u64,
    pub first_timestamp: i64,
    pub index_entries: Vec<u8>,
    pub index: IndexTail,
    producers: BTreeMap<i64, Producer>,
    /// The transaction markers, and the headers of batches that may begin a transaction, by their
    /// last index.
    boundaries: BTreeMap<i64, Bytes>,
    /// The index of the last abort marker, or -1.
    last_abort: i64,
}

impl Summary {
    pub fn new(index: IndexTail) -> Self {
        Self {
            records: 0,
            size: 0,
            first_timestamp: NO_TIME,
            index_entries: Vec::new(),
            index,
            producers: BTreeMap::new(),
            boundaries: BTreeMap::new(),
            last_abort: -1,
        }
    }

    pub fn add(&mut self, entry: &Entry) {
        self.records += entry.header.count;
        self.size += entry.data.len() as u64;
        if self.first_timestamp == NO_TIME {
            self.first_timestamp = entry.header.max_timestamp;
        }
        self.index.note(entry, &mut self.index_entries);
        let Some(header) = (entry.data.first_chunk()).filter(|_| entry.header.producer_id >= 0)
        else {
            return;
        };
        let producer = self.producers.entry(entry.header.producer_id).or_default();
        let before = mem::replace(&mut producer.transaction, entry.header.find_transaction());
        if entry.header.kind == Kind::Marker {
            // Copy the marker, so that its receive buffer can be freed.
            (self.boundaries).insert(entry.last_index, Bytes::copy_from_slice(&entry.data));
            if entry.header.is_abort {
                self.last_abort = entry.last_index;
            }
            return producer.end(entry.last_index, self.last_abort, &mut self.boundaries);
        }
        let is_numbered = entry.header.sequence.is_some();
        if producer.transaction != before || !is_numbered {
            (self.boundaries).insert(entry.last_index, Bytes::copy_from_slice(header));
            if let Some(current) = producer
                .current
                .as_mut()
                .filter(|_| entry.header.kind != Kind::Plain)
            {
                current.push(entry.last_index);
            }
        }
        if !is_numbered {
            return;
        }
        if mem::replace(&mut producer.epoch, entry.header.producer_epoch) != producer.epoch {
            producer.last_batches.clear();
        }
        if producer.last_batches.len() == WINDOW {
            producer.last_batches.pop_front();
        }
        producer.last_batches.push_back((entry.last_index, *header));
    }

    /// Returns the batch headers and markers that Python needs, by their last index.
    pub fn list_producers_batches(&self) -> BTreeMap<i64, &[u8]> {
        let last = self.producers.values().flat_map(|it| &it.last_batches);
        let boundaries = self.boundaries.iter().map(|(&at, data)| (at, &data[..]));
        (last.map(|(at, data)| (*at, &data[..])).chain(boundaries)).collect()
    }
}
