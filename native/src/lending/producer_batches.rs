//! Reduces a log's batches to those on which its producer state depends: the last batches of each
//! producer, and the positions where transactions begin and end. Python builds that state from them
//! (`quorate_broker.core.partition.derived_state`).
//!
//! A committed transaction is left out if Python's tables would keep no trace of it, so the size of
//! the result depends on the number of producers, and not on the number of their commits.

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use crate::wire::batch::{HEADER_SIZE, Header, Kind};

/// The number of a producer's most recent batches whose retries are recognized as duplicates.
const WINDOW: usize = 5;

/// The transaction markers, and the headers of batches that may begin a transaction, by their last
/// index. They are copies, so that their receive buffers can be freed.
type Boundaries = BTreeMap<i64, Vec<u8>>;

/// A broker may hold one of these for each producer in each partition, so it has no spare room.
#[derive(Default)]
struct Producer {
    /// The last index and the header of each recent batch.
    last_batches: Vec<(i64, [u8; HEADER_SIZE])>,
    /// The epoch of `last_batches`.
    epoch: i16,
    /// None until the producer has a transactional batch or a marker.
    transactions: Option<Box<Transactions>>,
}

#[derive(Default)]
struct Transactions {
    /// The producer id and epoch of the last batch, if that batch is transactional.
    open: Option<(i64, i16)>,
    /// The boundaries since the last marker. None until a marker of the producer was added,
    /// because Python may know the beginning of the transaction.
    current: Option<Vec<i64>>,
    /// The boundaries of each transaction that may be left out. The last one is its marker.
    committed: VecDeque<Vec<i64>>,
}

impl Transactions {
    /// Records a marker, and removes the transactions that ended before the index `needed` from
    /// `boundaries`. An abort stores the last stable offset, so the transactions around it are kept.
    fn end(
        &mut self,
        index: i64,
        needed: i64,
        last_abort: Option<i64>,
        boundaries: &mut Boundaries,
    ) {
        let count = (self.committed).partition_point(|it| it.last() < Some(&needed));
        for redundant in self.committed.drain(..count).flatten() {
            boundaries.remove(&redundant);
        }
        if let Some(mut indexes) = self.current.replace(Vec::new()) {
            indexes.push(index);
            self.committed
                .extend((Some(indexes[0]) > last_abort).then_some(indexes));
        }
    }
}

#[derive(Default)]
pub struct ProducerBatches {
    producers: BTreeMap<i64, Producer>,
    boundaries: Boundaries,
    /// The index of the last abort marker.
    last_abort: Option<i64>,
}

impl ProducerBatches {
    /// Adds the log's next batch. `data` needs only the header, unless the batch is a marker.
    pub fn add(&mut self, last_index: i64, header: &Header, data: &[u8]) {
        let Some(head) = data.first_chunk().filter(|_| header.producer_id >= 0) else {
            return;
        };
        let producer = self.producers.entry(header.producer_id).or_default();
        let mut of_plain = Transactions::default();
        let transactions = match (&mut producer.transactions, header.kind) {
            (None, Kind::Plain) => &mut of_plain,
            (known, _) => known.get_or_insert_default(),
        };
        let before = mem::replace(&mut transactions.open, header.find_transaction());
        if header.kind == Kind::Marker {
            self.boundaries.insert(last_index, data.to_vec());
            if header.is_abort {
                self.last_abort = Some(last_index);
            }
            let needed = (producer.last_batches.first()).map_or(last_index, |it| it.0);
            return transactions.end(last_index, needed, self.last_abort, &mut self.boundaries);
        }
        let is_numbered = header.sequence.is_some();
        if transactions.open != before || !is_numbered {
            self.boundaries.insert(last_index, head.to_vec());
            if let Some(current) =
                (transactions.current.as_mut()).filter(|_| header.kind != Kind::Plain)
            {
                current.push(last_index);
            }
        }
        if !is_numbered {
            return;
        }
        if mem::replace(&mut producer.epoch, header.producer_epoch) != producer.epoch {
            producer.last_batches.clear();
        }
        if producer.last_batches.len() == WINDOW {
            producer.last_batches.remove(0);
        }
        producer.last_batches.reserve_exact(1);
        producer.last_batches.push((last_index, *head));
    }

    /// Adds the batches of the log's next part, which may make earlier ones redundant.
    pub fn extend(&mut self, later: &Self) {
        for (last_index, data) in later.list() {
            let (header, _) = Header::parse_start(data).expect("`add` has got its parsed header");
            self.add(last_index, &header, data);
        }
    }

    /// Returns the last index and the bytes of each batch, in log order.
    pub fn list(&self) -> Vec<(i64, &[u8])> {
        let last = self.producers.values().flat_map(|it| &it.last_batches);
        let last = last.map(|(at, data)| (*at, &data[..]));
        let boundaries = (self.boundaries.iter()).map(|(&at, data)| (at, &data[..]));
        let mut all: Vec<_> = boundaries.chain(last).collect();
        all.sort_by_key(|it| it.0);
        all.dedup_by_key(|it| it.0);
        all
    }

    /// False if no batch is transactional or a marker.
    pub fn may_have_transactions(&self) -> bool {
        !self.boundaries.is_empty()
    }

    /// Returns an upper bound for the length of `list`, which is 0 only if that list is empty.
    pub fn estimate_len(&self) -> usize {
        let last = self.producers.values().map(|it| it.last_batches.len());
        self.boundaries.len() + last.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_with_one_batch_takes_little_more_than_its_header() {
        let mut head = [0; HEADER_SIZE];
        head[16] = 2; // the magic byte
        head[HEADER_SIZE - 1] = 1; // the number of records
        let (header, _) = Header::parse_start(&head).unwrap();
        let mut batches = ProducerBatches::default();
        batches.add(0, &header, &head);
        let producer = &batches.producers[&0];
        assert!(producer.transactions.is_none());
        let kept = producer.last_batches.capacity() * size_of_val(&producer.last_batches[0]);
        assert!(size_of_val(producer) + kept <= 2 * HEADER_SIZE);
    }
}
