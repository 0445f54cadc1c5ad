//! What a lent leader knows of its producers: the next batch of those that Python has vouched
//! for, and the open transactions. The references are `quorate_broker.partition.producers` and
//! `transaction_table`.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap, VecDeque};

use crate::wire::batch::{Header, Kind, Sequence};

const MAX_PRODUCERS: usize = 20_000;

struct Vouched {
    next: Sequence,
    kind: Kind,
    last_index: i64,
}

#[derive(Default)]
pub struct Producers {
    vouched: HashMap<i64, Vouched>,
    /// By producer: the first offset of its open transaction.
    open: HashMap<i64, i64>,
    /// The first offsets of those without a settled marker.
    begun: BTreeSet<i64>,
    /// Index of the marker, and first offset.
    ended: VecDeque<(i64, i64)>,
}

impl Producers {
    /// With the producer and the first offset of each open transaction.
    pub fn new(open: &[(i64, i64)]) -> Self {
        Self {
            open: open.iter().copied().collect(),
            begun: open.iter().map(|&(_, first)| first).collect(),
            ..Self::default()
        }
    }

    /// `is_checked`: Python has found that its producer may write it now.
    pub fn allows(&self, header: &Header, is_checked: bool) -> bool {
        match self.vouched.get(&header.producer_id) {
            Some(known) => (header.sequence, header.kind) == (Some(known.next), known.kind),
            None => header.producer_id < 0 || (is_checked && self.vouched.len() < MAX_PRODUCERS),
        }
    }

    pub fn record(&mut self, header: &Header, last_index: i64) {
        let (id, kind) = (header.producer_id, header.kind);
        if let Some(next) = header.next_sequence() {
            let known = Vouched {
                next,
                kind,
                last_index,
            };
            self.vouched.insert(id, known);
        }
        match (kind, self.open.entry(id)) {
            (Kind::Transactional, Entry::Vacant(place)) => {
                self.begun.insert(*place.insert(header.base_offset));
            }
            (Kind::Marker, Entry::Occupied(it)) => self.ended.push_back((last_index, it.remove())),
            _ => {}
        }
    }

    /// Its next batch is Python's. Returns the last index of the one before.
    pub fn release(&mut self, producer_id: i64) -> Option<i64> {
        self.vouched.remove(&producer_id).map(|it| it.last_index)
    }

    pub fn settle(&mut self, index: i64) {
        let count = self.ended.partition_point(|&(marker, _)| marker <= index);
        for (_, first_offset) in self.ended.drain(..count) {
            self.begun.remove(&first_offset);
        }
    }

    /// After `settle`: where the oldest transaction begins that readers have to wait for.
    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.begun.first().copied()
    }
}
