//! Walks over many stored batches at once. The reference is `quorate_broker.wire.ranges`, which
//! explains the terms.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::BufMut;

use super::batch::{HEADER_SIZE, NO_TIME};
use super::compression::ZSTD;

const LENGTH_END: usize = 12;
const CRC_AT: usize = 17;
const CRC_FROM: usize = 21;
const PRODUCER_AT: usize = 43;
const MAGIC: u8 = 2;
const CODEC: i16 = 0x07;
const TRANSACTIONAL: i16 = 0x10;
const CONTROL: i16 = 0x20;
const DELETE_HORIZON: i16 = 0x40;
const INDEX_ENTRY_SIZE: usize = 40;
/// The number of a producer's most recent batches whose retries are recognized as duplicates.
const WINDOW: usize = 5;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stop {
    #[default]
    End = 0,
    Border = 1,
    Limit = 2,
    Invalid = 3,
    Index = 4,
}

pub struct Goal {
    pub verifies: bool,
    pub end_offset: i64,
    pub max_bytes: u64,
    pub before_ms: Option<i64>,
    pub lists_producers: bool,
    pub is_foreign: bool,
}

/// The state of a sparse index at the next batch.
pub struct Index<'a> {
    pub position: u64,
    pub internals: i64,
    pub header_crc: u32,
    pub max_timestamp: i64,
    pub next_position: u64,
    pub interval: u64,
    /// The entries that remain to be compared, or None if the walk builds entries.
    pub stored: Option<&'a [u8]>,
    pub built: Vec<u8>,
    pub compared: usize,
}

#[derive(Default)]
pub struct Run {
    pub stop: Stop,
    pub size: usize,
    pub batches: usize,
    pub last_at: usize,
    pub base_offset: i64,
    pub next_offset: i64,
    pub term: i32,
    pub first_ms: i64,
    pub newest_ms: i64,
    pub has_zstd: bool,
    pub has_transactions: bool,
    pub has_compacted: bool,
    pub notable: Vec<usize>,
}

struct Header<'a>(&'a [u8; HEADER_SIZE]);

fn field<const SIZE: usize>(bytes: &[u8], at: usize) -> [u8; SIZE] {
    let mut found = [0; SIZE];
    found.copy_from_slice(&bytes[at..at + SIZE]);
    found
}

impl Header<'_> {
    fn long(&self, at: usize) -> i64 {
        i64::from_be_bytes(field(self.0, at))
    }

    fn int(&self, at: usize) -> i32 {
        i32::from_be_bytes(field(self.0, at))
    }

    fn base_offset(&self) -> i64 {
        self.long(0)
    }

    fn term(&self) -> i32 {
        self.int(LENGTH_END)
    }

    fn attributes(&self) -> i16 {
        i16::from_be_bytes(field(self.0, CRC_FROM))
    }

    fn offsets(&self) -> i64 {
        i64::from(self.int(23)) + 1
    }

    fn producer_epoch(&self) -> i16 {
        i16::from_be_bytes(field(self.0, 51))
    }

    fn count(&self) -> i64 {
        self.int(57).into()
    }

    fn has(&self, attributes: i16) -> bool {
        self.attributes() & attributes != 0
    }

    /// Returns the size and the next offset of the batch, or None if the header is invalid.
    fn measure(&self) -> Option<(usize, i64)> {
        let size = LENGTH_END + usize::try_from(self.int(8)).ok()?;
        let is_internal = self.offsets() == 0 && self.count() == 0 && self.has(CONTROL);
        let is_valid = self.0[16] == MAGIC
            && size >= HEADER_SIZE
            && self.base_offset() >= 0
            && self.count() >= 0
            && (self.offsets() > 0 || is_internal);
        is_valid.then_some((size, self.base_offset().checked_add(self.offsets())?))
    }

    fn newest_ms(&self) -> i64 {
        match self.long(35) {
            _ if self.has(CONTROL) => NO_TIME,
            NO_TIME if !self.has(DELETE_HORIZON) => self.long(27),
            stated => stated,
        }
    }

    fn omits_time(&self) -> bool {
        self.long(35) == NO_TIME && self.newest_ms() != NO_TIME && self.count() > 0
    }

    /// Returns whether the batch commits a transaction, if it is a marker of the usual layout.
    fn read_marker(&self, batch: &[u8]) -> Option<bool> {
        let is_usual = self.attributes() == CONTROL | TRANSACTIONAL
            && self.count() == 1
            && self.long(PRODUCER_AT) >= 0;
        let (front, rest) = batch[HEADER_SIZE..].split_first_chunk::<8>()?;
        match (is_usual, front, rest) {
            (true, [32, 0, 0, 0, 8, 0, 0, 0], [kind @ (0 | 1), 12, 0, 0, _, _, _, _, 0]) => {
                Some(*kind == 1)
            }
            _ => None,
        }
    }

    fn is_unusual(&self, batch: &[u8]) -> bool {
        !(1..=self.offsets()).contains(&self.count())
            || (self.has(CONTROL) && self.read_marker(batch).is_none())
    }
}

impl Index<'_> {
    /// Adds the batch. Returns false if the stored index contradicts it.
    fn note(&mut self, header: &Header, size: usize) -> bool {
        let offset = header.base_offset();
        let index = offset.wrapping_add(self.internals);
        if let Some(stored) = self.stored {
            let due = stored.split_first_chunk::<INDEX_ENTRY_SIZE>();
            let position = |entry: &[u8]| u64::from_be_bytes(field(entry, 24));
            if let Some((entry, rest)) = due.filter(|it| position(it.0) <= self.position) {
                let is_same = position(entry) == self.position
                    && field(entry, 0) == offset.to_be_bytes()
                    && field(entry, 8) == index.to_be_bytes()
                    && field(entry, 32) == self.header_crc.to_be_bytes();
                if !is_same {
                    return false;
                }
                (self.stored, self.header_crc) = (Some(rest), 0);
                self.compared += 1;
            }
        } else if self.position >= self.next_position {
            let begin = self.built.len();
            self.built.put_i64(offset);
            self.built.put_i64(index);
            self.built.put_i64(self.max_timestamp);
            self.built.put_u64(self.position);
            self.built.put_u32(self.header_crc);
            self.built.put_u32(crc32c::crc32c(&self.built[begin..]));
            self.header_crc = 0;
            self.next_position = self.position.saturating_add(self.interval);
        }
        self.header_crc = crc32c::crc32c_append(self.header_crc, header.0);
        self.max_timestamp = self.max_timestamp.max(header.newest_ms());
        self.position = self.position.saturating_add(size as u64);
        true
    }
}

/// The positions of one producer's batches.
#[derive(Default)]
struct Producer {
    window: VecDeque<usize>,
    last_transactional: Option<usize>,
    open_epoch: Option<i16>,
    is_after_marker: bool,
    /// The first batch of a transaction that began in this run, and the aborts before it.
    begun: Option<(usize, usize)>,
    /// The first batch and the marker of each commit that no abort overlaps.
    commits: Vec<(usize, usize)>,
}

#[derive(Default)]
struct Producers {
    known: BTreeMap<i64, Producer>,
    aborts: usize,
    notable: Vec<usize>,
}

impl Producers {
    fn note(&mut self, header: &Header, batch: &[u8], at: usize) {
        let one = self.known.entry(header.long(PRODUCER_AT)).or_default();
        if header.has(CONTROL) {
            let marker = header.read_marker(batch);
            self.aborts += usize::from(marker != Some(true));
            match one.begun.take() {
                Some((first, aborts)) if aborts == self.aborts => one.commits.push((first, at)),
                begun => (self.notable).extend(begun.map(|it| it.0).into_iter().chain([at])),
            }
            (one.open_epoch, one.is_after_marker) = (None, marker.is_some());
            return;
        }
        if header.int(53) >= 0 {
            if one.window.len() == WINDOW {
                one.window.pop_front();
            }
            one.window.push_back(at);
        }
        if !header.has(TRANSACTIONAL) {
            return;
        }
        one.last_transactional = Some(at);
        if one.is_after_marker {
            one.begun = Some((at, self.aborts));
        } else if one.open_epoch != Some(header.producer_epoch()) {
            let begun = one.begun.take().map(|it| it.0);
            self.notable.extend(begun.into_iter().chain([at]));
        }
        (one.open_epoch, one.is_after_marker) = (Some(header.producer_epoch()), false);
    }

    fn finish(mut self) -> Vec<usize> {
        for one in self.known.into_values() {
            let oldest = one.window.front().copied().unwrap_or(usize::MAX);
            let outdated = one.commits.partition_point(|it| it.1 < oldest);
            let kept = &one.commits[outdated.min(one.commits.len().saturating_sub(1))..];
            self.notable.extend(kept.iter().flat_map(|it| [it.0, it.1]));
            self.notable.extend(one.window);
            self.notable.extend(one.last_transactional);
            self.notable.extend(one.begun.map(|it| it.0));
        }
        self.notable.sort_unstable();
        self.notable.dedup();
        self.notable
    }
}

impl Run {
    /// Returns the next batch if it belongs to this run.
    fn admit<'a>(&self, rest: &'a [u8], goal: &Goal) -> Result<(Header<'a>, &'a [u8]), Stop> {
        let header = Header(rest.first_chunk().ok_or(Stop::End)?);
        let (size, next_offset) = header.measure().ok_or(Stop::Invalid)?;
        let continues = (header.base_offset(), header.term()) == (self.next_offset, self.term)
            && header.offsets() > 0
            && self.next_offset > self.base_offset;
        if self.batches > 0 && !continues {
            return Err(Stop::Border);
        }
        let is_late = |before_ms| header.newest_ms() >= before_ms || header.omits_time();
        if next_offset > goal.end_offset
            || (self.size + size) as u64 > goal.max_bytes
            || goal.before_ms.is_some_and(is_late)
        {
            return Err(Stop::Limit);
        }
        let batch = rest.get(..size).ok_or(Stop::End)?;
        if goal.is_foreign && header.is_unusual(batch) {
            return Err(Stop::Limit);
        }
        let crc = u32::from_be_bytes(field(batch, CRC_AT));
        if goal.verifies && crc32c::crc32c(&batch[CRC_FROM..]) != crc {
            return Err(Stop::Invalid);
        }
        Ok((header, batch))
    }

    fn add(&mut self, header: &Header, size: usize) {
        if self.batches == 0 {
            (self.base_offset, self.term) = (header.base_offset(), header.term());
        }
        self.next_offset = header.base_offset() + header.offsets();
        self.last_at = self.size;
        self.size += size;
        self.batches += 1;
        if self.first_ms == NO_TIME {
            self.first_ms = header.newest_ms();
        }
        self.newest_ms = self.newest_ms.max(header.newest_ms());
        self.has_zstd |= header.attributes() & CODEC == ZSTD;
        self.has_transactions |= header.has(CONTROL | TRANSACTIONAL);
        self.has_compacted |= header.count() < header.offsets();
    }
}

/// Returns the run with which `data` begins, and advances `index` past it.
pub fn walk(data: &[u8], goal: &Goal, mut index: Option<&mut Index>) -> Run {
    let mut run = Run {
        first_ms: NO_TIME,
        newest_ms: NO_TIME,
        ..Run::default()
    };
    let mut producers = Producers::default();
    run.stop = loop {
        let (header, batch) = match run.admit(&data[run.size..], goal) {
            Ok(next) => next,
            Err(stop) => break stop,
        };
        if index
            .as_mut()
            .is_some_and(|it| !it.note(&header, batch.len()))
        {
            break Stop::Index;
        }
        if goal.lists_producers && header.long(PRODUCER_AT) >= 0 {
            producers.note(&header, batch, run.size);
        }
        run.add(&header, batch.len());
    };
    run.notable = producers.finish();
    run
}

/// Returns the parts of `data` that hold batches with records, and the position of the last such
/// batch in these parts. Returns None unless `data` consists of whole batches.
pub fn find_filled(data: &[u8]) -> Option<(Vec<Range<usize>>, usize)> {
    let (mut parts, mut at) = (Vec::<Range<usize>>::new(), 0);
    let (mut kept, mut last_at) = (0, 0);
    while at < data.len() {
        let header = Header(data[at..].first_chunk()?);
        let end = Some(at + header.measure()?.0).filter(|&end| end <= data.len())?;
        if !header.0.ends_with(&[0; 4]) {
            match parts.last_mut() {
                Some(part) if part.end == at => part.end = end,
                _ => parts.push(at..end),
            }
            (last_at, kept) = (kept, kept + end - at);
        }
        at = end;
    }
    Some((parts, last_at))
}

/// Gives all batches this term, and adds `distance` to their producer ids. Returns None unless
/// `data` consists of whole batches.
pub fn rewrite(mut data: &mut [u8], term: Option<i32>, distance: i64) -> Option<()> {
    while !data.is_empty() {
        let header = Header(data.first_chunk()?);
        let (size, producer_id) = (header.measure()?.0, header.long(PRODUCER_AT));
        let batch;
        (batch, data) = data.split_at_mut_checked(size)?;
        if let Some(term) = term {
            batch[LENGTH_END..][..4].copy_from_slice(&term.to_be_bytes());
        }
        if distance != 0 && producer_id >= 0 {
            let id = producer_id.wrapping_add(distance) & i64::MAX;
            batch[PRODUCER_AT..][..8].copy_from_slice(&id.to_be_bytes());
            let crc = crc32c::crc32c(&batch[CRC_FROM..]);
            batch[CRC_AT..CRC_FROM].copy_from_slice(&crc.to_be_bytes());
        }
    }
    Some(())
}
