//! Record batches. The references are `quorate_broker.core.wire.batch` and `partition.admission`.

use bytes::{BufMut, BytesMut};

use super::fields::require;
use super::reader::Reader;
use super::{compression, records};

pub const HEADER_SIZE: usize = 61;
const LENGTH_END: usize = 12;
const CRC_FROM: usize = 21;
const MAX_TIMESTAMP_AT: usize = 35;
const MAGIC: u8 = 2;
const CODEC: i16 = 0x07;
const LOG_APPEND_TIME: i16 = 0x08;
const CODEC_AND_TIMESTAMP_TYPE: i16 = 0x0F;
const TRANSACTIONAL: i16 = 0x10;
/// A control batch of a transaction.
const MARKER: i16 = 0x30;
pub const NO_TIME: i64 = -1;
/// The sequence number of the offsets that a group coordinator writes in a transaction.
const NO_SEQUENCE: i32 = -1;
/// After this many decompressed bytes, a request with further batches is left to Python.
const MAX_UNPACKED_BYTES: usize = 16 << 20;
/// See `quorate_broker.core.partition.append_times`.
const MAX_RAISE_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A batch that is not part of a transaction.
    Plain,
    Transactional,
    /// A commit or abort marker.
    Marker,
}

/// The header of a batch that has timestamps, and from which compaction has removed no records.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    pub base_offset: i64,
    pub leader_epoch: i32,
    crc: u32,
    attributes: i16,
    base_timestamp: i64,
    /// A marker has `NO_TIME` here: indexes and segments ignore its time.
    pub max_timestamp: i64,
    pub kind: Kind,
    /// Whether the batch is the marker of an aborted transaction.
    pub is_abort: bool,
    /// The coordinator epoch of a marker, and otherwise -1.
    pub coordinator_epoch: i32,
    /// The producer id, which is negative if the producer is not idempotent.
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The first sequence number, or None if the batch has no sequence numbers.
    pub sequence: Option<Sequence>,
    pub count: i64,
}

/// A sequence number, together with its producer id and epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sequence {
    pub producer_id: i64,
    pub epoch: i16,
    pub number: i32,
}

/// The topic settings that a batch has to satisfy.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    pub max_message_bytes: usize,
    pub needs_keys: bool,
    pub log_append_time: bool,
    pub max_behind_ms: i64,
    pub max_ahead_ms: i64,
    /// The codec that `compression.type` requires, or None if any codec is accepted.
    pub codec: Option<i16>,
    /// Whether `recompress` may convert other codecs, because the topic has the default level.
    pub may_recompress: bool,
}

impl Header {
    /// Returns None unless `batch` is exactly one batch. The checksum is not verified.
    pub fn parse(batch: &[u8]) -> Option<Self> {
        let (header, size) = Self::parse_start(batch)?;
        (size == batch.len()).then_some(header)
    }

    /// Like `parse`, but needs only the header, unless the batch is a marker. Also returns the size
    /// of the whole batch.
    pub fn parse_start(batch: &[u8]) -> Option<(Self, usize)> {
        let mut fields = Reader(batch);
        let base_offset = fields.read_i64()?;
        let length = usize::try_from(fields.read_i32()?).ok()?;
        let leader_epoch = fields.read_i32()?;
        let magic = fields.read_u8()?;
        let crc = fields.read_u32()?;
        let attributes = fields.read_i16()?;
        let last_offset_delta = i64::from(fields.read_i32()?);
        let base_timestamp = fields.read_i64()?;
        let max_timestamp = fields.read_i64()?;
        let sequence = Sequence {
            producer_id: fields.read_i64()?,
            epoch: fields.read_i16()?,
            number: fields.read_i32()?,
        };
        let count = i64::from(fields.read_i32()?);
        let has_producer = sequence.producer_id >= 0;
        let kind = match attributes & !CODEC_AND_TIMESTAMP_TYPE {
            0 => Kind::Plain,
            TRANSACTIONAL if has_producer => Kind::Transactional,
            MARKER if has_producer => Kind::Marker,
            _ => return None,
        };
        let is_marker = kind == Kind::Marker;
        let is_of_coordinator = kind == Kind::Transactional && sequence.number == NO_SEQUENCE;
        let is_numbered = has_producer && !is_marker && !is_of_coordinator;
        let is_whole = magic == MAGIC
            && count > 0
            && count == last_offset_delta + 1
            && max_timestamp >= 0
            && (!is_numbered || (sequence.epoch >= 0 && sequence.number >= 0));
        let (is_abort, coordinator_epoch) = match is_marker {
            true => read_marker(fields.0)?,
            false => (false, -1),
        };
        let header = Self {
            base_offset,
            leader_epoch,
            crc,
            attributes,
            base_timestamp,
            max_timestamp: if is_marker { NO_TIME } else { max_timestamp },
            kind,
            is_abort,
            coordinator_epoch,
            producer_id: sequence.producer_id,
            producer_epoch: sequence.epoch,
            sequence: is_numbered.then_some(sequence),
            count,
        };
        is_whole.then_some((header, LENGTH_END + length))
    }

    /// Like `parse`, but also verifies the checksum.
    pub fn verify(batch: &[u8]) -> Option<Self> {
        Self::parse(batch).filter(|header| crc32c::crc32c(&batch[CRC_FROM..]) == header.crc)
    }

    pub fn next_offset(&self) -> i64 {
        self.base_offset.saturating_add(self.count)
    }

    pub fn is_zstd(&self) -> bool {
        self.attributes & CODEC == compression::ZSTD
    }

    /// Returns the broker's timestamp, if the batch uses LogAppendTime.
    pub fn find_append_time(&self) -> Option<i64> {
        (self.attributes & LOG_APPEND_TIME != 0).then_some(self.max_timestamp)
    }

    /// Changes the header to LogAppendTime, with the checksum that `batch` has after `stamp`.
    fn with_append_time(mut self, batch: &[u8], wall_ms: i64) -> Option<Self> {
        (self.attributes, self.max_timestamp) = (self.attributes | LOG_APPEND_TIME, wall_ms);
        let (&(mut front), records) = batch.split_first_chunk::<HEADER_SIZE>()?;
        self.stamp(&mut front);
        self.crc = crc32c::crc32c_append(crc32c::crc32c(&front[CRC_FROM..]), records);
        Some(self)
    }

    /// Raises the append time to `newest_ms`, the newest timestamp before the batch. Threads stamp
    /// their batches before they lock the log, so the batches can arrive in another order.
    pub fn raise_append_time(self, batch: &[u8], newest_ms: i64) -> Self {
        self.find_append_time()
            .filter(|&it| (1..=MAX_RAISE_MS).contains(&newest_ms.saturating_sub(it)))
            .and_then(|_| self.with_append_time(batch, newest_ms))
            .unwrap_or(self)
    }

    /// Writes the fields that the leader assigns into the batch.
    pub fn stamp(&self, batch: &mut [u8]) {
        let mut put = |at: usize, field: &[u8]| batch[at..][..field.len()].copy_from_slice(field);
        put(0, &self.base_offset.to_be_bytes());
        put(LENGTH_END, &self.leader_epoch.to_be_bytes());
        if let Some(time_ms) = self.find_append_time() {
            put(CRC_FROM - 4, &self.crc.to_be_bytes());
            put(CRC_FROM, &self.attributes.to_be_bytes());
            put(MAX_TIMESTAMP_AT, &time_ms.to_be_bytes());
        }
    }

    /// The producer and its epoch, for records of a transaction.
    pub fn find_transaction(&self) -> Option<(i64, i16)> {
        let sequence = self.sequence.filter(|_| self.kind == Kind::Transactional);
        sequence.map(|it| (it.producer_id, it.epoch))
    }

    /// Returns the first sequence number of the producer's next batch.
    pub fn next_sequence(&self) -> Option<Sequence> {
        self.sequence.map(|first| Sequence {
            number: ((i64::from(first.number) + self.count) & i64::from(i32::MAX)) as i32,
            ..first
        })
    }
}

/// Reads a marker's only record: whether it is an abort, and the coordinator epoch.
fn read_marker(record: &[u8]) -> Option<(bool, i32)> {
    match record {
        // The size, no attributes or deltas, a key of four bytes with version 0, and the value's
        // size and version.
        [
            _,
            0,
            0,
            0,
            8,
            0,
            0,
            0,
            kind @ (0 | 1),
            12..0x80,
            _,
            _,
            epoch @ ..,
        ] => Some((*kind == 0, Reader(epoch).read_i32()?)),
        _ => None,
    }
}

/// A batch in a segment, as a consumer reads it. Compaction may have removed any of its records.
pub struct Stored {
    pub base_offset: i64,
    pub next_offset: i64,
    pub leader_epoch: i32,
    pub is_empty: bool,
    pub is_zstd: bool,
}

impl Stored {
    /// Whether this is one of Raft's own entries, which use up no offset.
    pub fn is_internal(&self) -> bool {
        self.next_offset == self.base_offset
    }

    /// Returns None for a corrupt batch.
    pub fn verify(batch: &[u8]) -> Option<Self> {
        let mut fields = Reader(batch);
        let (base_offset, _length) = (fields.read_i64()?, fields.read_i32()?);
        let (leader_epoch, magic) = (fields.read_i32()?, fields.read_u8()?);
        let (crc, attributes) = (fields.read_u32()?, fields.read_i16()?);
        let last_offset_delta = fields.read_i32().filter(|&delta| delta >= -1)?;
        let stored = Self {
            base_offset,
            next_offset: base_offset.checked_add(i64::from(last_offset_delta) + 1)?,
            leader_epoch,
            is_empty: batch.get(..HEADER_SIZE)?.ends_with(&[0; 4]),
            is_zstd: attributes & CODEC == compression::ZSTD,
        };
        (magic == MAGIC && crc32c::crc32c(&batch[CRC_FROM..]) == crc).then_some(stored)
    }
}

/// Builds an uncompressed batch without a producer from `count` encoded records.
pub fn build(records: &[u8], count: i32, timestamp: i64) -> BytesMut {
    let mut batch = BytesMut::with_capacity(HEADER_SIZE + records.len());
    batch.put_i64(0); // the base offset, which `stamp` writes
    batch.put_i32(0); // the length
    batch.put_i32(0); // the leader epoch, which `stamp` writes
    batch.put_u8(MAGIC);
    batch.put_u32(0); // the checksum
    batch.put_i16(0); // the attributes
    batch.put_i32(count - 1);
    batch.put_i64(timestamp);
    batch.put_i64(timestamp);
    batch.put_i64(-1); // the producer id
    batch.put_i16(-1); // the producer epoch
    batch.put_i32(NO_SEQUENCE);
    batch.put_i32(count);
    batch.put_slice(records);
    seal(&mut batch);
    batch
}

/// Completes a batch whose records or attributes have changed.
fn seal(batch: &mut [u8]) {
    let length = ((batch.len() - LENGTH_END) as i32).to_be_bytes();
    batch[LENGTH_END - length.len()..LENGTH_END].copy_from_slice(&length);
    let crc = crc32c::crc32c(&batch[CRC_FROM..]).to_be_bytes();
    batch[CRC_FROM - crc.len()..CRC_FROM].copy_from_slice(&crc);
}

/// The codec of a batch that is not validated yet.
pub fn read_codec(batch: &[u8]) -> Option<i16> {
    Some(Reader(batch.get(CRC_FROM..)?).read_i16()? & CODEC)
}

/// The size of the batch that begins with these bytes.
pub fn read_size(begin: &[u8]) -> Option<usize> {
    let mut fields = Reader(begin);
    fields.take(8)?;
    Some(LENGTH_END + fields.read_u32()? as usize)
}

/// Validates a produced batch, and returns its header if its records can be stored unchanged. The
/// batch's decompressed size is added to `unpacked`. `inspect` gets the decompressed records if
/// they are well formed, and can leave the batch to Python.
pub fn admit(
    batch: &[u8],
    rules: &Rules,
    wall_ms: i64,
    unpacked: &mut usize,
    inspect: &mut dyn FnMut(&[u8]) -> Option<()>,
) -> Option<Header> {
    if batch.len() > rules.max_message_bytes || *unpacked > MAX_UNPACKED_BYTES {
        return None;
    }
    let header = Header::verify(batch)?;
    let codec = rules.codec.unwrap_or(header.attributes & CODEC);
    if header.base_offset != 0 || header.attributes & !TRANSACTIONAL != codec {
        return None;
    }
    let seen = compression::unpack(codec, &batch[HEADER_SIZE..], |plain| {
        *unpacked += plain.len();
        let seen = records::skip(plain, 0, 0, header.count);
        require(seen.index == header.count && seen.at == plain.len())?;
        inspect(plain).map(|()| seen)
    })??;
    let oldest_ms = header.base_timestamp.checked_add(seen.least_delta)?;
    let newest_ms = header.base_timestamp.checked_add(seen.greatest_delta)?;
    require(!(rules.needs_keys && seen.has_keyless))?;
    require(header.producer_id < 0 || header.sequence.is_some())?;
    if rules.log_append_time {
        return header.with_append_time(batch, wall_ms);
    }
    let is_in_time = newest_ms == header.max_timestamp
        && oldest_ms >= wall_ms.saturating_sub(rules.max_behind_ms)
        && newest_ms <= wall_ms.saturating_add(rules.max_ahead_ms);
    is_in_time.then_some(header)
}

/// Like `admit`, for a batch that lacks the topic's codec. Also returns the batch to store.
pub fn recompress(
    sent: &[u8],
    rules: &Rules,
    wall_ms: i64,
    unpacked: &mut usize,
    inspect: &mut dyn FnMut(&[u8]) -> Option<()>,
) -> Option<(Header, Vec<u8>)> {
    let codec = rules.codec.filter(|_| rules.may_recompress)?;
    let any_codec = Rules {
        codec: None,
        ..*rules
    };
    admit(sent, &any_codec, wall_ms, unpacked, inspect)?;
    require(*unpacked <= compression::find_max_packed_bytes(codec))?;
    let (front, payload) = sent.split_at(HEADER_SIZE);
    let records = compression::unpack(read_codec(sent)?, payload, <[u8]>::to_vec)?;
    let mut batch = [front, &compression::pack(codec, records)?].concat();
    require(batch.len() <= rules.max_message_bytes)?;
    let attributes = Header::parse(sent)?.attributes & !CODEC | codec;
    (&mut batch[CRC_FROM..]).put_i16(attributes);
    seal(&mut batch);
    let header = Header::parse(&batch)?;
    match rules.log_append_time {
        true => Some((header.with_append_time(&batch, wall_ms)?, batch)),
        false => Some((header, batch)),
    }
}
