//! The lent end of one log: it grows by batches of one term, within one segment.
//!
//! ```text
//! Python's log | settled, not reported | synced | in the write under way | pending
//!              |<--------------------------- `entries` ------------------------->|
//! ```
//!
//! An entry is settled when it is committed and on this disk. Whatever else could happen to a log
//! is refused here; Python then recalls the loan and decides. The references are
//! `quorate_broker.raft.leading` and `raft.following`.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use bytes::{Bytes, BytesMut};

use super::producers::Producers;
use super::recent::Recent;
use super::subscription::{End, Query};
use super::summary::Summary;
use super::terms::{LoanId, Progress, Recalled, Report, Role, SocketId, Terms, Waiter};
use super::writes::{Space, Write};
use crate::wire::batch::{self, Header, NO_TIME};
use crate::wire::rpc::{self, Append, AppendHead, Reply};

/// Python gets settled batches once it would have to copy so many bytes.
const REPORT_BYTES: u64 = 1 << 20;

pub struct Entry {
    pub header: Header,
    pub data: Bytes,
    pub last_index: i64,
    pub position: u64,
}

impl Entry {
    pub fn first_index(&self) -> i64 {
        self.last_index - self.header.count + 1
    }
}

/// A write under way: its last index and its end. Python's own job has no end here.
struct Writing(i64, Option<u64>);

pub struct Loan {
    id: LoanId,
    /// Its indexes, offsets and sizes are kept up to date.
    pub terms: Terms,
    entries: VecDeque<Entry>,
    summary: Option<Summary>,
    pub recent: Recent,
    /// The last index of Python's log when it lent.
    lent_index: i64,
    pub producers: Producers,
    space: Space,
    writing: Option<Writing>,
    sent_index: i64,
    /// Last index and first position of each append that a follower has not acknowledged.
    inflight: VecDeque<(i64, u64)>,
    /// Those that wait for this disk, and those that wait for a commit; each in order.
    waiters: [VecDeque<Waiter>; 2],
    is_reply_due: bool,
    appended_ms: i64,
    /// The settled index of the last report.
    reported_index: i64,
    last_progress: Option<Progress>,
    produced: (u64, i64),
    has_appended: bool,
    pub has_news: bool,
    /// Python wants the next progress at once.
    pub is_watched: bool,
    /// Python has readers near the end, and wants whole batches instead of a summary.
    pub keeps_batches: bool,
    /// It has expired or its disk has failed: it does nothing more but to be recalled.
    pub is_stopped: bool,
    /// Something may be due at the end of this turn.
    pub is_dirty: bool,
}

impl Loan {
    pub fn new(id: LoanId, terms: Terms, now_ms: i64) -> Self {
        let has_job = terms.synced_index < terms.last_index;
        Self {
            id,
            entries: VecDeque::new(),
            summary: None,
            recent: Recent::default(),
            lent_index: terms.last_index,
            producers: match &terms.role {
                Role::Leader(leader) => Producers::new(&leader.open_transactions),
                Role::Follower(_) => Producers::default(),
            },
            space: Space::new(terms.segment.allocated),
            writing: has_job.then_some(Writing(terms.last_index, None)),
            sent_index: terms.last_index,
            inflight: VecDeque::new(),
            waiters: Default::default(),
            is_reply_due: false,
            appended_ms: now_ms,
            reported_index: terms.commit_index.min(terms.synced_index),
            last_progress: None,
            produced: (0, 0),
            has_appended: false,
            has_news: false,
            is_watched: false,
            keeps_batches: false,
            is_stopped: false,
            is_dirty: false,
            terms,
        }
    }

    pub fn write_directly(&mut self, is_direct: bool) {
        self.space.is_direct = is_direct;
    }

    /// Bytes of the entries in memory.
    pub fn held_bytes(&self) -> u64 {
        let first = self.entries.front();
        first.map_or(0, |entry| self.terms.segment.size - entry.position)
    }

    // -- appending

    /// As leader. `is_checked`: as for `Producers::allows`.
    pub fn may_append(&self, header: &Header, size: usize, is_checked: bool) -> bool {
        self.producers.allows(header, is_checked)
            && self.has_room(size as u64, header.max_timestamp)
    }

    fn has_room(&self, size: u64, newest_ms: i64) -> bool {
        let (segment, limits) = (&self.terms.segment, &self.terms.limits);
        let unacknowledged = self
            .inflight
            .front()
            .map_or(0, |&(_, at)| segment.size - at);
        let age_ms = newest_ms.saturating_sub(segment.first_timestamp);
        !self.is_stopped
            && segment.size + size <= limits.segment_bytes
            && (segment.first_timestamp == NO_TIME || age_ms <= limits.segment_ms)
            && unacknowledged.max(self.held_bytes()) < limits.lag_bytes
    }

    /// After `may_append`. Returns the base offset.
    pub fn append(&mut self, mut header: Header, mut data: BytesMut, now_ms: i64) -> i64 {
        header.base_offset = self.terms.next_offset;
        batch::stamp(&mut data, header.base_offset, self.terms.term);
        self.push(header, data.freeze(), now_ms);
        self.producers.record(&header, self.terms.last_index);
        header.base_offset
    }

    /// Of a batch that Python has not counted.
    pub fn count_produced(&mut self, size: usize, records: i64) {
        self.produced = (self.produced.0 + size as u64, self.produced.1 + records);
    }

    pub fn add_waiter(&mut self, waiter: Waiter) {
        self.waiters[usize::from(waiter.needs_commit)].push_back(waiter);
    }

    /// As follower: takes all of an append of its leader, or nothing.
    pub fn accept(&mut self, link: SocketId, append: Append, now_ms: i64) -> bool {
        let is_of_leader = matches!(self.terms.role, Role::Follower(leader) if leader == link);
        if !(is_of_leader && self.is_continued_by(&append)) {
            return false;
        }
        for (header, data) in append.entries {
            self.push(header, data, now_ms);
        }
        self.learn_commit(append.head.commit);
        true
    }

    fn is_continued_by(&self, append: &Append) -> bool {
        let (head, term) = (&append.head, i64::from(self.terms.term));
        if (head.term, head.prev_term, head.prev_index) != (term, term, self.terms.last_index) {
            return false;
        }
        // Without a time in the segment, the first entry would decide when the others roll.
        let has_time = self.terms.segment.first_timestamp != NO_TIME;
        let (mut offset, mut size) = (self.terms.next_offset, 0);
        let fits = append.entries.iter().all(|(header, data)| {
            let place = (header.base_offset, header.leader_epoch);
            let is_next = place == (offset, self.terms.term);
            offset += header.count;
            size += data.len() as u64;
            is_next && self.has_room(size, header.max_timestamp)
        });
        has_time && fits && size > 0
    }

    fn push(&mut self, header: Header, data: Bytes, now_ms: i64) {
        let terms = &mut self.terms;
        let position = terms.segment.size;
        terms.last_index += header.count;
        terms.next_offset += header.count;
        terms.segment.size += data.len() as u64;
        if terms.segment.first_timestamp == NO_TIME {
            terms.segment.first_timestamp = header.max_timestamp;
        }
        self.recent.add(header, &data, position);
        self.entries.push_back(Entry {
            header,
            data,
            last_index: terms.last_index,
            position,
        });
        self.appended_ms = now_ms;
        (self.has_appended, self.has_news) = (true, true);
    }

    // -- commits

    /// As follower: the commit index of this term's leader.
    pub fn learn_commit(&mut self, index: i64) {
        if matches!(self.terms.role, Role::Follower(_)) && !self.is_stopped {
            self.commit(index.min(self.terms.last_index));
        }
    }

    /// As leader. False for a reply that Python has to see.
    pub fn record_reply(&mut self, link: SocketId, reply: Reply) -> bool {
        let Role::Leader(leader) = &mut self.terms.role else {
            return false;
        };
        let Some(follower) = leader.followers.iter_mut().find(|each| each.link == link) else {
            return false;
        };
        let is_possible = reply.matched <= reply.received && reply.received <= self.sent_index;
        if self.is_stopped || reply.term != i64::from(self.terms.term) || !is_possible {
            return false;
        }
        follower.received = reply.received;
        follower.matched = follower.matched.max(reply.matched);
        follower.has_replied = true;
        let held = leader.followers.iter().map(|each| each.matched).min();
        while (self.inflight.front()).is_some_and(|&(last, _)| Some(last) <= held) {
            self.inflight.pop_front();
        }
        self.has_news = true;
        self.commit_by_majority();
        true
    }

    /// An entry of this term is committed already, so counting is enough (Raft 5.4.2).
    fn commit_by_majority(&mut self) {
        let Role::Leader(leader) = &self.terms.role else {
            return;
        };
        let followers = leader.followers.iter().map(|each| each.matched);
        let ends = followers.chain([self.terms.synced_index]);
        let is_held = |&end: &i64| ends.clone().filter(|&it| it >= end).count() >= leader.majority;
        if let Some(index) = ends.clone().filter(is_held).max() {
            self.commit(index);
        }
    }

    fn commit(&mut self, index: i64) {
        if index > self.terms.commit_index {
            self.terms.commit_index = index;
            self.has_news = true;
        }
    }

    fn settled_index(&self) -> i64 {
        self.terms.commit_index.min(self.terms.synced_index)
    }

    // -- consumers

    /// None while entries of Python's log are not settled: it alone knows their offsets.
    fn high_watermark(&self) -> Option<i64> {
        let (terms, settled) = (&self.terms, self.settled_index());
        (settled >= self.lent_index).then_some(terms.next_offset - (terms.last_index - settled))
    }

    /// A consumer at the end of what it may read is resumed with the next commit.
    pub fn read(&mut self, query: Query, now_ms: i64) -> Option<End> {
        let high_watermark = self.high_watermark().filter(|_| !self.is_stopped)?;
        self.producers.settle(self.settled_index());
        let unstable = self.producers.first_unstable_offset();
        let unsettled = self.entries.get(self.count_to(self.settled_index()));
        let mut end = End {
            high_watermark,
            stable_offset: high_watermark.min(unstable.unwrap_or(i64::MAX)),
            position: unsettled.map_or(self.terms.segment.size, |entry| entry.position),
            batches: Vec::new(),
        };
        let (end_offset, mut size) = (end.find_offset(query), 0);
        for cached in self.recent.list_from(query.offset, now_ms) {
            size += cached.data.len();
            let fits = (query.limit).is_some_and(|limit| size <= limit || end.batches.is_empty());
            if !fits || cached.header.base_offset >= end_offset {
                break;
            }
            (end.batches).push((cached.header, cached.data.clone(), cached.position));
        }
        if query.offset >= end_offset {
            if self.recent.waiting.is_empty() {
                self.recent.seen_offset = high_watermark;
            }
            self.recent.waiting.insert(query.socket);
        } else if end.batches.is_empty() && query.limit.is_some() {
            self.space.record_cache_miss(now_ms);
        }
        Some(end)
    }

    /// Those that have something to read now.
    pub fn take_consumers(&mut self) -> BTreeSet<SocketId> {
        match self.high_watermark() > Some(self.recent.seen_offset) {
            true => mem::take(&mut self.recent.waiting),
            false => BTreeSet::new(),
        }
    }

    // -- the disk

    /// The job has ended that Python had under way when it lent.
    pub fn resume_writes(&mut self, allocated: u64) {
        if matches!(self.writing, Some(Writing(_, None))) {
            self.space.allocated = allocated;
            self.record_sync();
        }
    }

    pub fn record_sync(&mut self) {
        let Some(Writing(last_index, end)) = self.writing.take() else {
            return;
        };
        self.terms.synced_index = last_index;
        self.is_reply_due |= end.is_some();
        self.has_news = true;
        if !self.is_stopped {
            self.commit_by_majority();
        }
    }

    // -- what is due at the end of a turn, unless it is stopped

    pub fn take_write(&mut self, now_ms: i64) -> Option<Write> {
        if self.writing.is_some() {
            return None;
        }
        let pending = self.entries.range(self.count_to(self.terms.synced_index)..);
        let position = pending.clone().next()?.position;
        let batches = pending.map(|entry| entry.data.clone()).collect();
        let terms = &self.terms;
        self.writing = Some(Writing(terms.last_index, Some(terms.segment.size)));
        Some(
            self.space
                .plan(self.id, position, batches, &terms.limits, now_ms),
        )
    }

    /// Calls `send` with each frame for each follower.
    pub fn replicate(&mut self, mut send: impl FnMut(SocketId, Vec<Bytes>)) {
        let followers = match &self.terms.role {
            Role::Leader(leader) if !leader.followers.is_empty() => &leader.followers,
            _ => return self.sent_index = self.terms.last_index,
        };
        let term = i64::from(self.terms.term);
        let unsent = self.entries.range(self.count_to(self.sent_index)..);
        let mut unsent = unsent.peekable();
        while let Some(first) = unsent.next() {
            let head = AppendHead {
                term,
                prev_index: self.sent_index,
                prev_term: term,
                commit: self.terms.commit_index,
            };
            let most = first.position + self.terms.limits.append_bytes as u64;
            let mut batches = vec![first.data.clone()];
            self.sent_index = first.last_index;
            while let Some(entry) = unsent.next_if(|it| it.position + it.data.len() as u64 <= most)
            {
                batches.push(entry.data.clone());
                self.sent_index = entry.last_index;
            }
            self.inflight.push_back((self.sent_index, first.position));
            let frame = rpc::encode_append(&self.terms.group, head, batches);
            for follower in followers {
                send(follower.link, frame.clone());
            }
        }
    }

    /// As follower: the acknowledgement of a sync, and its link.
    pub fn take_reply(&mut self) -> Option<(SocketId, Reply)> {
        let Role::Follower(link) = self.terms.role else {
            return None;
        };
        let reply = Reply {
            term: self.terms.term.into(),
            received: self.terms.last_index,
            matched: self.terms.synced_index,
        };
        mem::take(&mut self.is_reply_due).then_some((link, reply))
    }

    /// The next one whose batch can be acknowledged.
    pub fn take_waiter(&mut self) -> Option<Waiter> {
        let reached = [self.terms.synced_index, self.settled_index()];
        let mut queues = self.waiters.iter_mut().zip(reached);
        let (queue, _) = queues.find(|(queue, index)| {
            (queue.front()).is_some_and(|waiter| waiter.last_index <= *index)
        })?;
        queue.pop_front()
    }

    /// Releases the bytes of settled entries.
    pub fn summarize(&mut self) {
        self.producers.settle(self.settled_index());
        if self.keeps_batches {
            return;
        }
        let count = self.count_to(self.settled_index().min(self.sent_index));
        for entry in self.entries.drain(..count) {
            let index = &mut self.terms.segment.index;
            let summary = (self.summary).get_or_insert_with(|| Summary::new(*index));
            summary.add(&entry);
            *index = summary.index;
        }
    }

    // -- reports

    /// Whether Python should not wait for the next regular report.
    pub fn is_report_urgent(&self) -> bool {
        let is_wanted = self.is_watched || (self.keeps_batches && self.held_bytes() > REPORT_BYTES);
        is_wanted && self.has_settled_more()
    }

    pub fn has_settled_more(&self) -> bool {
        self.settled_index() > self.reported_index
    }

    /// None while all is done, and Python knows that.
    pub fn take_progress(&mut self) -> Option<Progress> {
        let terms = &self.terms;
        let progress = (
            self.id,
            terms.last_index,
            terms.synced_index,
            terms.commit_index,
        );
        let is_done = self.settled_index() == terms.last_index;
        let has_changed = self.last_progress.replace(progress) != Some(progress);
        (has_changed || !is_done).then_some(progress)
    }

    pub fn must_end(&self, now_ms: i64) -> bool {
        self.is_stopped || now_ms - self.appended_ms >= self.terms.limits.idle_ms
    }

    pub fn take_report(&mut self, now_ms: i64) -> Report {
        self.report_to(self.settled_index(), self.must_end(now_ms))
    }

    fn report_to(&mut self, last_index: i64, must_end: bool) -> Report {
        let mut batches = Vec::new();
        for entry in self.entries.drain(..self.count_to(last_index)) {
            self.terms.segment.index.note(&entry, &mut Vec::new());
            batches.push(entry.data);
        }
        let mut followers = Vec::new();
        if let Role::Leader(leader) = &mut self.terms.role {
            followers.clone_from(&leader.followers);
            (leader.followers.iter_mut()).for_each(|each| each.has_replied = false);
        }
        (self.has_news, self.is_watched) = (false, false);
        self.reported_index = last_index;
        let (produced_bytes, produced_records) = mem::take(&mut self.produced);
        Report {
            loan: self.id,
            summary: self.summary.take(),
            batches,
            synced_index: self.terms.synced_index,
            commit_index: self.terms.commit_index,
            followers,
            allocated: self.space.allocated,
            has_appended: mem::take(&mut self.has_appended),
            produced_bytes,
            produced_records,
            must_end,
        }
    }

    pub fn recall(mut self) -> Recalled {
        let report = self.report_to(self.terms.last_index, true);
        let size = self.terms.segment.size;
        let count_inflight = |matched| {
            let oldest = self.inflight.iter().find(|&&(last, _)| last > matched);
            oldest.map_or(0, |&(_, position)| size - position)
        };
        Recalled {
            sent_index: self.sent_index,
            inflight_bytes: (report.followers.iter())
                .map(|each| count_inflight(each.matched))
                .collect(),
            writing_to: self.writing.and_then(|Writing(_, end)| end),
            waiters: self.waiters.into_iter().flatten().collect(),
            report,
        }
    }

    /// The number of entries in memory that end at or before `index`.
    fn count_to(&self, index: i64) -> usize {
        (self.entries).partition_point(|entry| entry.last_index <= index)
    }
}
