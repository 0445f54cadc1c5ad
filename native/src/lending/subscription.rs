//! Answers the Fetch requests of a consumer that reads on where it was.
//!
//! Python says for each partition where in which file the consumer stands, and where the committed
//! records end. For a lent log that end moves with the loan; if anything else changes, Python
//! revokes the connection. Each batch is checked as in `log.reader`. The
//! references are `quorate_broker.api.fetch`, `fetch_wait` and `fetch_sessions`.

use std::collections::HashMap;

use bytes::Bytes;

use super::Borrower;
use super::terms::{LoanId, SocketId};
use crate::wire::batch::{self, HEADER_SIZE, Header};
use crate::wire::fetch::{self, Answer, NO_SESSION, Partition, Request, Wanted};
use crate::wire::fields::{TopicName, require};

const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// A fetch that Python takes over waits once more: longer ones are Python's from the start.
const MAX_WAIT_MS: i32 = 5_000;
/// How often a file is read for one partition: to skip what Python has sent, or a long batch.
const MAX_READS: usize = 8;
const LEAST_READ_BYTES: usize = 64 << 10;

/// One partition, as Python has described it.
pub struct Source {
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub high_watermark: i64,
    pub stable_offset: i64,
    /// An offset, and the aborted transactions that end at or behind it; None if they are too many.
    /// There is no further one while this source holds: an abort recalls the loan.
    pub aborted: Option<(i64, Vec<Aborted>)>,
    pub loan: Option<LoanId>,
    pub cursor: Option<Cursor>,
}

/// Producer, first and last offset.
pub type Aborted = (i64, i64, i64);

/// The begin of a batch in a segment, at or before the consumer's offset.
#[derive(Clone, Copy)]
pub struct Cursor {
    pub file: usize,
    pub position: u64,
    pub offset: i64,
    /// Of the batches from here on; Python reads those of others.
    pub term: i32,
    /// How far the file is written; None for the segment of the loan.
    pub end: Option<u64>,
}

/// A partition of a fetch session, with the high watermark and start offset that its client knows.
pub type Member = (Partition, Wanted, (i64, i64));

#[derive(Clone)]
pub struct Session {
    pub id: i32,
    /// Of the next request.
    pub epoch: i32,
    pub members: Vec<Member>,
}

pub struct Subscription {
    pub client_id: Option<Vec<u8>>,
    /// Those that the consumer may read.
    pub topics: Vec<TopicName>,
    pub sources: HashMap<Partition, Source>,
    pub session: Option<Session>,
    /// Of the session's requests.
    pub version: i16,
    pub max_bytes: usize,
    pub ignores_racks: bool,
    /// None: no direct I/O.
    pub fast_disk_bytes_per_s: Option<u64>,
}

pub enum Outcome {
    Respond {
        frame: Vec<Bytes>,
        records: usize,
    },
    /// Offer it again when the socket is resumed, and after so many milliseconds from its arrival.
    Wait(i32),
    /// Offer it again when the files' bytes are in memory.
    Cold,
}

pub enum Read {
    Done(Bytes),
    Cold,
}

/// The segments of a subscription.
pub trait Files {
    /// At least `least` bytes and at most `size`. None: Python has to read them.
    fn read(&mut self, cursor: Cursor, least: usize, size: usize, end: u64) -> Option<Read>;

    /// The next request will read these, as a rule; none at the end of the records.
    fn expect(&mut self, cursor: Cursor, size: usize, end: u64);
}

/// What a consumer wants of one log.
#[derive(Clone, Copy)]
pub struct Query {
    pub socket: SocketId,
    pub offset: i64,
    /// Batches up to so many bytes, and at least one. None: no batch.
    pub limit: Option<usize>,
    pub reads_committed: bool,
}

/// The committed end of a log.
pub struct End {
    pub high_watermark: i64,
    pub stable_offset: i64,
    /// In the segment of its loan.
    pub position: u64,
    /// From the wanted offset on, if they are in memory: header, bytes and position.
    pub batches: Vec<(Header, Bytes, u64)>,
}

impl End {
    /// The consumer gets the records before it.
    pub fn find_offset(&self, query: Query) -> i64 {
        match query.reads_committed {
            true => self.stable_offset,
            false => self.high_watermark,
        }
    }
}

/// The batches of one partition for one response.
#[derive(Default)]
struct Found {
    records: Vec<Bytes>,
    size: usize,
    next_offset: i64,
    has_zstd: bool,
    is_cold: bool,
    cursor: Option<Cursor>,
}

impl Subscription {
    /// None: the request is Python's. Nothing changes unless there is a response.
    pub fn serve(
        &mut self,
        (socket, frame): (SocketId, &[u8]),
        waited_ms: i64,
        borrower: &Borrower,
        files: &mut impl Files,
    ) -> Option<Outcome> {
        let request = fetch::parse(frame, self.client_id.as_deref(), &self.topics)?;
        require(request.max_wait_ms <= MAX_WAIT_MS && (self.ignores_racks || !request.has_rack))?;
        let members = self.list_members(&request)?;
        let mut room = self.max_bytes.min(MAX_RESPONSE_BYTES);
        room = room.min(
            usize::try_from(request.max_bytes)
                .ok()
                .filter(|&it| it > 0)?,
        );
        let (mut answers, mut cursors, mut records, mut is_cold) = (vec![], vec![], 0, false);
        for &(partition, wanted, _) in &members {
            let source = self.sources.get(&partition)?;
            let limit = room.min(wanted.max_bytes.try_into().ok()?);
            require(wanted.leader_epoch < 0 || wanted.leader_epoch == source.leader_epoch)?;
            let query = Query {
                socket,
                offset: wanted.offset,
                limit: Some(limit).filter(|_| room > 0),
                reads_committed: request.reads_committed,
            };
            let (end, mut found) = source.read(query, borrower, files)?;
            require(!found.has_zstd || request.call.version >= fetch::ZSTD_SINCE)?;
            is_cold |= found.is_cold;
            if found.size > room && records > 0 {
                // Only the first batch of a response may exceed the limit.
                (room, found) = (0, Found::default());
            }
            (room, records) = (room.saturating_sub(found.size), records + found.size);
            cursors.extend(found.cursor.map(|cursor| (partition, cursor)));
            answers.push(Answer {
                partition,
                high_watermark: end.high_watermark,
                stable_offset: end.stable_offset.max(source.start_offset),
                start_offset: source.start_offset,
                aborted: source.list_aborted(query, &found)?,
                records: found.records,
            });
        }
        if is_cold {
            return Some(Outcome::Cold);
        }
        let has_enough = records as i64 >= i64::from(request.min_bytes);
        if !has_enough && waited_ms < i64::from(request.max_wait_ms) {
            // Python counts larger amounts without reading them again and again.
            return (request.min_bytes == 1).then_some(Outcome::Wait(request.max_wait_ms));
        }
        for (partition, cursor) in cursors {
            self.sources.get_mut(&partition)?.cursor = Some(cursor);
        }
        if let Some(session) = &mut self.session {
            session.advance(members, &mut answers);
        }
        let frame = fetch::encode(&request, &self.topics, &answers);
        Some(Outcome::Respond { frame, records })
    }

    /// All partitions that a request means, in the order in which they are read.
    fn list_members(&self, request: &Request) -> Option<Vec<Member>> {
        let mut members = Vec::new();
        match &self.session {
            None => require(request.session == NO_SESSION)?,
            Some(session) => {
                let is_next = request.session == (session.id, session.epoch);
                require(is_next && request.call.version == self.version)?;
                members.clone_from(&session.members);
            }
        }
        let mut places: HashMap<_, _> = members.iter().map(|it| it.0).zip(0..).collect();
        for &(partition, wanted) in &request.wanted {
            match places.get(&partition) {
                Some(&at) if self.session.is_some() => {
                    members[at] = (partition, wanted, members[at].2)
                }
                Some(_) => return None,
                None => {
                    places.insert(partition, members.len());
                    members.push((partition, wanted, (-1, -1)));
                }
            }
        }
        if self.session.is_some() {
            request
                .forgotten
                .iter()
                .for_each(|it| _ = places.remove(it));
            members.retain(|member| places.contains_key(&member.0));
        }
        (!members.is_empty()).then_some(members)
    }
}

impl Session {
    /// Leaves out the answers without news. Partitions with records are read last next time.
    fn advance(&mut self, members: Vec<Member>, answers: &mut Vec<Answer>) {
        let (mut quiet, mut served) = (Vec::new(), Vec::new());
        let mut members = members.into_iter();
        answers.retain(|answer| {
            let Some((partition, wanted, known)) = members.next() else {
                return false;
            };
            let ends = (answer.high_watermark, answer.start_offset);
            let has_records = !answer.records.is_empty();
            let list = if has_records { &mut served } else { &mut quiet };
            list.push((partition, wanted, ends));
            has_records || ends != known
        });
        quiet.append(&mut served);
        self.members = quiet;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
    }
}

impl Source {
    fn read(
        &self,
        query: Query,
        borrower: &Borrower,
        files: &mut impl Files,
    ) -> Option<(End, Found)> {
        let mut end = match self.loan {
            Some(loan) => borrower.lock_owner(loan).read(loan, query)?,
            None => End {
                high_watermark: self.high_watermark,
                stable_offset: self.stable_offset,
                position: 0,
                batches: Vec::new(),
            },
        };
        require((self.start_offset..=end.high_watermark).contains(&query.offset))?;
        let offsets = query.offset..end.find_offset(query);
        let found = match query.limit.filter(|_| !offsets.is_empty()) {
            None => Found::default(),
            Some(_) if !end.batches.is_empty() => self.take_cached(&mut end),
            Some(limit) => {
                let cursor = self.cursor?;
                read_file(
                    cursor,
                    cursor.end.unwrap_or(end.position),
                    offsets,
                    limit,
                    files,
                )?
            }
        };
        Some((end, found))
    }

    /// What a consumer has to skip of these records. None: Python alone knows.
    fn list_aborted(&self, query: Query, found: &Found) -> Option<Vec<(i64, i64)>> {
        if !query.reads_committed || found.records.is_empty() {
            return Some(Vec::new());
        }
        let (_, all) = self.aborted.as_ref().filter(|it| it.0 <= query.offset)?;
        let is_meant = |it: &&Aborted| it.1 < found.next_offset && it.2 >= query.offset;
        Some(all.iter().filter(is_meant).map(|it| (it.0, it.1)).collect())
    }

    fn take_cached(&self, end: &mut End) -> Found {
        let mut found = Found::default();
        for (header, data, position) in end.batches.drain(..) {
            let of_loan = self.cursor.filter(|cursor| cursor.end.is_none());
            found.cursor = of_loan.map(|cursor| Cursor {
                position: position + data.len() as u64,
                offset: header.next_offset(),
                term: header.leader_epoch,
                ..cursor
            });
            found.size += data.len();
            found.next_offset = header.next_offset();
            found.has_zstd |= header.is_zstd();
            found.records.push(data);
        }
        found
    }
}

/// The batches that hold `offsets`, from the first one on. None where not even that one is whole,
/// sound, and in this file before position `end`.
fn read_file(
    mut cursor: Cursor,
    end: u64,
    offsets: std::ops::Range<i64>,
    limit: usize,
    files: &mut impl Files,
) -> Option<Found> {
    require(cursor.offset <= offsets.start)?;
    let (mut found, mut least) = (Found::default(), HEADER_SIZE);
    for _ in 0..MAX_READS {
        let left = usize::try_from(end.checked_sub(cursor.position)?).ok()?;
        let size = left.min(limit.max(least).max(LEAST_READ_BYTES));
        require((least..=MAX_RESPONSE_BYTES).contains(&size))?;
        let Read::Done(chunk) = files.read(cursor, least, size, end)? else {
            (found.is_cold, found.size) = (true, size.min(limit));
            return Some(found);
        };
        let mut at = 0;
        least = HEADER_SIZE;
        while let Some(size) = batch::read_size(&chunk[at..]) {
            let Some(data) = chunk[at..].get(..size) else {
                least = size.max(HEADER_SIZE);
                break;
            };
            let is_next = |header: &Header| {
                (header.base_offset, header.leader_epoch) == (cursor.offset, cursor.term)
                    && header.next_offset() <= offsets.end
            };
            let fits = found.size == 0 || found.size + size <= limit;
            let Some(header) = fits.then(|| Header::verify(data)).flatten().filter(is_next) else {
                require(found.size > 0)?;
                break;
            };
            at += size;
            (cursor.position, cursor.offset) =
                (cursor.position + size as u64, header.next_offset());
            if cursor.offset > offsets.start {
                found.size += size;
                found.has_zstd |= header.is_zstd();
            }
        }
        if found.size > 0 {
            found.records.push(chunk.slice(at - found.size..at));
            (found.cursor, found.next_offset) = (Some(cursor), cursor.offset);
            files.expect(cursor, size.min(left - at), end);
            return Some(found);
        }
    }
    None
}
