//! The lent end of one log: it grows by batches of one term, within one segment.
//!
//! ```text
//! Python's log | settled, not reported | synced | in the write under way | pending
//!              |<--------------------------- `entries` ------------------------->|
//! ```
//!
//! An entry is settled when it is committed and on this disk. A loan refuses every input except
//! ordinary appends and replies. Python then recalls the loan and handles the input. The references
//! are `quorate_broker.raft.leading` and `raft.following`.
//!
//! While the group shares its broker's heartbeats, Python does nothing for it. The loan then sends
//! the commit index to the followers, and reports a follower that lags.

use std::collections::{BTreeSet, VecDeque};
use std::mem;

use bytes::{Bytes, BytesMut};

use super::producers::Producers;
use super::recent::Recent;
use super::spec::{
    EndReason, Follower, LoanId, LoanSpec, Recalled, Report, Role, SocketId, Waiter,
};
use super::subscription::{End, Query};
use super::summary::Summary;
use super::writes::{Space, Write};
use crate::wire::batch::{self, Header, NO_TIME};
use crate::wire::rpc::{self, Append, AppendHead, Reply};

/// With `keeps_batches`, a report becomes urgent when the loan holds this many bytes.
const REPORT_BYTES: u64 = 1 << 20;
/// A log that has grown by this many bytes is part of the next regular report. The value equals
/// `partition.checkpoint_schedule.MIN_SHARE_BYTES`, so that no checkpoint waits for a report.
const GROWTH_BYTES: u64 = 128 << 10;
/// A leader waits for a disk that ends no write for this part of `stall_ms`, if a majority has
/// the entry already.
const HUNG_DISK_PARTS: i64 = 4;
/// Any other entry may wait this many times `stall_ms`. On a disk that is merely overloaded,
/// Python would be no faster.
const PATIENCE: i64 = 4;
/// Python gets a waiting request this long before its timeout, which only Python reports.
const BEFORE_TIMEOUT_MS: i64 = 250;
const ACTIVE_MS: i64 = 250;

pub struct Entry {
    pub header: Header,
    pub data: Bytes,
    pub last_index: i64,
    pub position: u64,
    appended_ms: i64,
}

impl Entry {
    pub fn first_index(&self) -> i64 {
        self.last_index - self.header.count + 1
    }
}

/// The last index and the end position of a running write. The position is None for a write that
/// Python started before the loan.
struct Writing(i64, Option<u64>);

/// An append that a follower has not acknowledged.
struct Inflight {
    last_index: i64,
    /// The position of the append's first entry in the segment.
    position: u64,
    sent_ms: i64,
}

/// What Python knows from the last report.
struct Reported {
    settled_index: i64,
    size: u64,
    allocated: u64,
    has_lagging_follower: bool,
}

fn encode_append(spec: &LoanSpec, prev_index: i64, batches: Vec<Bytes>) -> Vec<Bytes> {
    let head = AppendHead {
        term: spec.term.into(),
        prev_index,
        prev_term: spec.term.into(),
        commit: spec.commit_index,
    };
    rpc::encode_append(&spec.group, head, batches)
}

pub struct Loan {
    id: LoanId,
    /// The loan keeps the indexes, offsets and sizes in `spec` up to date.
    pub spec: LoanSpec,
    entries: VecDeque<Entry>,
    summary: Option<Summary>,
    pub recent: Recent,
    /// The last index of Python's log when the loan began.
    lent_index: i64,
    pub producers: Producers,
    space: Space,
    writing: Option<Writing>,
    sent_index: i64,
    sent_commit: i64,
    is_commit_due: bool,
    inflight: VecDeque<Inflight>,
    /// The queue of batches that wait for the local sync, and the queue of batches with acks=all.
    waiters: [VecDeque<Waiter>; 2],
    is_reply_due: bool,
    idle_since_ms: i64,
    shares_heartbeats: bool,
    reported: Reported,
    produced: (u64, i64),
    has_appended: bool,
    pub has_news: bool,
    /// Whether Python has to be woken as soon as more entries are settled.
    pub is_watched: bool,
    /// Python has readers near the end, and wants whole batches instead of a summary.
    pub keeps_batches: bool,
    /// Whether the lease has expired or a write has failed. The loan then waits to be recalled.
    pub is_stopped: bool,
    /// Whether the loan has had an input since the last `end_turn`.
    pub is_dirty: bool,
}

impl Loan {
    pub fn new(id: LoanId, spec: LoanSpec, now_ms: i64) -> Self {
        let has_job = spec.synced_index < spec.last_index;
        Self {
            id,
            entries: VecDeque::new(),
            summary: None,
            recent: Recent::default(),
            lent_index: spec.last_index,
            producers: match &spec.role {
                Role::Leader(leader) => Producers::new(leader),
                Role::Follower(_) => Producers::default(),
            },
            space: Space::new(&spec.segment),
            writing: has_job.then_some(Writing(spec.last_index, None)),
            sent_index: spec.last_index,
            sent_commit: -1,
            is_commit_due: false,
            inflight: VecDeque::new(),
            waiters: Default::default(),
            is_reply_due: false,
            idle_since_ms: now_ms,
            shares_heartbeats: false,
            reported: Reported {
                settled_index: spec.commit_index.min(spec.synced_index),
                size: spec.segment.size,
                allocated: spec.segment.allocated,
                has_lagging_follower: false,
            },
            produced: (0, 0),
            has_appended: false,
            has_news: false,
            is_watched: false,
            keeps_batches: false,
            is_stopped: false,
            is_dirty: false,
            spec,
        }
    }

    pub fn write_directly(&mut self, is_direct: bool) {
        self.space.is_direct = is_direct;
    }

    pub fn share_heartbeats(&mut self, is_shared: bool, now_ms: i64) {
        if mem::replace(&mut self.shares_heartbeats, is_shared) && !is_shared {
            self.idle_since_ms = now_ms; // the group gets the time to share them again
        }
    }

    /// Whether the log was lent or appended to within `ACTIVE_MS`.
    pub fn is_active(&self, now_ms: i64) -> bool {
        now_ms - self.idle_since_ms < ACTIVE_MS
    }

    /// Bytes of the entries in memory.
    pub fn held_bytes(&self) -> u64 {
        let first = self.entries.front();
        first.map_or(0, |entry| self.spec.segment.size - entry.position)
    }

    // -- appending

    /// Whether the leader can append this batch. `Producers::allows` explains `is_checked`.
    pub fn may_append(&self, header: &Header, size: usize, is_checked: bool) -> bool {
        self.producers.allows(header, is_checked)
            && self.has_room(size as u64, header.max_timestamp)
    }

    fn has_room(&self, size: u64, newest_ms: i64) -> bool {
        let (segment, limits) = (&self.spec.segment, &self.spec.limits);
        let unacknowledged = self
            .inflight
            .front()
            .map_or(0, |it| segment.size - it.position);
        let age_ms = newest_ms.saturating_sub(segment.first_timestamp);
        !self.is_stopped
            && segment.size + size <= limits.segment_bytes
            && (segment.first_timestamp == NO_TIME || age_ms <= limits.segment_ms)
            && unacknowledged.max(self.held_bytes()) < limits.lag_bytes
    }

    /// Appends a batch that `may_append` has accepted, and returns its base offset.
    pub fn append(&mut self, mut header: Header, mut data: BytesMut, now_ms: i64) -> i64 {
        header.base_offset = self.spec.next_offset;
        batch::stamp(&mut data, header.base_offset, self.spec.term);
        self.push(header, data.freeze(), now_ms);
        self.producers.record(&header, self.spec.last_index);
        header.base_offset
    }

    /// Counts a batch that came directly from a producer, for Python's metrics.
    pub fn count_produced(&mut self, size: usize, records: i64) {
        self.produced = (self.produced.0 + size as u64, self.produced.1 + records);
    }

    pub fn add_waiter(&mut self, waiter: Waiter) {
        self.waiters[usize::from(waiter.needs_commit)].push_back(waiter);
    }

    /// On a follower, accepts either all entries of the leader's append or none. An append without
    /// entries carries a commit index or is a probe, and is answered without a write.
    pub fn accept(&mut self, link: SocketId, append: Append, now_ms: i64) -> bool {
        let is_of_leader = matches!(self.spec.role, Role::Follower(leader) if leader == link);
        if !(is_of_leader && self.is_continued_by(&append)) {
            return false;
        }
        self.is_reply_due |= append.entries.is_empty();
        for (header, data) in append.entries {
            self.push(header, data, now_ms);
        }
        self.learn_commit(append.head.commit);
        true
    }

    fn is_continued_by(&self, append: &Append) -> bool {
        let (head, term) = (&append.head, i64::from(self.spec.term));
        if (head.term, head.prev_term, head.prev_index) != (term, term, self.spec.last_index) {
            return false;
        }
        // `segment.ms` cannot be checked until the segment has its first timestamp.
        let has_time = self.spec.segment.first_timestamp != NO_TIME;
        let (mut offset, mut size) = (self.spec.next_offset, 0);
        let fits = append.entries.iter().all(|(header, data)| {
            let place = (header.base_offset, header.leader_epoch);
            let is_next = place == (offset, self.spec.term);
            offset += header.count;
            size += data.len() as u64;
            is_next && self.has_room(size, header.max_timestamp)
        });
        has_time && fits && !self.is_stopped
    }

    fn push(&mut self, header: Header, data: Bytes, now_ms: i64) {
        let spec = &mut self.spec;
        let position = spec.segment.size;
        spec.last_index += header.count;
        spec.next_offset += header.count;
        spec.segment.size += data.len() as u64;
        if spec.segment.first_timestamp == NO_TIME {
            spec.segment.first_timestamp = header.max_timestamp;
        }
        self.recent.add(header, &data, position, now_ms);
        self.entries.push_back(Entry {
            header,
            data,
            last_index: spec.last_index,
            position,
            appended_ms: now_ms,
        });
        self.idle_since_ms = now_ms;
        (self.has_appended, self.has_news) = (true, true);
    }

    // -- followers

    /// Stops replicating on this link. The size of a majority stays the same.
    pub fn remove_follower(&mut self, link: SocketId) {
        if let Role::Leader(leader) = &mut self.spec.role {
            leader.followers.retain(|each| each.link != link);
        }
        self.drop_acknowledged();
    }

    /// Starts replicating to a follower to which Python has sent all reported entries.
    ///
    /// Returns the last index that was sent to the other followers, and the frames that bring this
    /// follower to that index. Returns None if Python has to apply a summary first.
    pub fn add_follower(&mut self, follower: Follower) -> Option<(i64, Vec<Vec<Bytes>>)> {
        let sent = self.entries.range(..self.count_to(self.sent_index));
        let Role::Leader(leader) = &mut self.spec.role else {
            return None;
        };
        if self.is_stopped || self.summary.is_some() {
            return None;
        }
        leader.followers.push(follower);
        self.sent_commit = -1;
        let frames = sent.map(|entry| {
            encode_append(
                &self.spec,
                entry.first_index() - 1,
                vec![entry.data.clone()],
            )
        });
        Some((self.sent_index, frames.collect()))
    }

    // -- commits

    /// On a follower, records the commit index of the current leader.
    pub fn learn_commit(&mut self, index: i64) {
        if matches!(self.spec.role, Role::Follower(_)) && !self.is_stopped {
            self.commit(index.min(self.spec.last_index));
        }
    }

    /// On the leader, records a follower's reply. Returns false if Python has to handle it.
    pub fn record_reply(&mut self, link: SocketId, reply: Reply) -> bool {
        let Role::Leader(leader) = &mut self.spec.role else {
            return false;
        };
        let Some(follower) = leader.followers.iter_mut().find(|each| each.link == link) else {
            return false;
        };
        let is_possible = reply.matched <= reply.received && reply.received <= self.sent_index;
        if self.is_stopped || reply.term != i64::from(self.spec.term) || !is_possible {
            return false;
        }
        self.has_news |= !self.shares_heartbeats || reply.matched > follower.matched;
        follower.received = reply.received;
        follower.matched = follower.matched.max(reply.matched);
        follower.has_replied = true;
        self.drop_acknowledged();
        self.commit_by_majority();
        true
    }

    fn drop_acknowledged(&mut self) {
        let Role::Leader(leader) = &self.spec.role else {
            return;
        };
        let held = leader.followers.iter().map(|each| each.matched).min();
        while (self.inflight.front()).is_some_and(|it| Some(it.last_index) <= held) {
            self.inflight.pop_front();
        }
    }

    /// An entry of this term is committed already, so counting is enough (Raft 5.4.2).
    fn commit_by_majority(&mut self) {
        let Role::Leader(leader) = &self.spec.role else {
            return;
        };
        let followers = leader.followers.iter().map(|each| each.matched);
        let ends = followers.chain([self.spec.synced_index]);
        let is_held = |&end: &i64| ends.clone().filter(|&it| it >= end).count() >= leader.majority;
        if let Some(index) = ends.clone().filter(is_held).max() {
            self.commit(index);
        }
    }

    fn commit(&mut self, index: i64) {
        if index > self.spec.commit_index {
            self.spec.commit_index = index;
            self.recent.end_watches();
            self.has_news = true;
        }
    }

    fn settled_index(&self) -> i64 {
        self.spec.commit_index.min(self.spec.synced_index)
    }

    // -- consumers

    /// Returns None until the entries from before the loan are settled, because only Python knows
    /// their offsets.
    fn high_watermark(&self) -> Option<i64> {
        let (spec, settled) = (&self.spec, self.settled_index());
        (settled >= self.lent_index).then_some(spec.next_offset - (spec.last_index - settled))
    }

    /// Returns the end of the log and the requested batches that are cached. If the consumer has
    /// nothing to read, or asks for no batch, the next commit resumes it.
    pub fn read(&mut self, query: Query, now_ms: i64) -> Option<End> {
        let high_watermark = self.high_watermark().filter(|_| !self.is_stopped)?;
        self.producers.settle(self.settled_index());
        let unstable = self.producers.first_unstable_offset();
        let unsettled = self.entries.get(self.count_to(self.settled_index()));
        let mut end = End::without_batches(
            high_watermark,
            high_watermark.min(unstable.unwrap_or(i64::MAX)),
            unsettled.map_or(self.spec.segment.size, |entry| entry.position),
        );
        let (end_offset, mut size) = (end.find_offset(query), 0);
        for cached in self.recent.list_from(query.offset, now_ms) {
            size += cached.data.len();
            let fits = (query.limit).is_some_and(|limit| size <= limit || end.batches.is_empty());
            if !fits || cached.header.base_offset >= end_offset {
                break;
            }
            (end.batches).push((cached.header, cached.data.clone(), cached.position));
        }
        if query.offset >= end_offset || query.limit.is_none() {
            end.watch = Some(self.recent.add_waiting(query.socket, high_watermark));
        } else if end.batches.is_empty() {
            self.space.record_cache_miss(now_ms);
        }
        Some(end)
    }

    /// Returns the waiting consumers that have something to read now.
    pub fn take_consumers(&mut self, now_ms: i64) -> BTreeSet<SocketId> {
        let high_watermark = self.high_watermark().unwrap_or(-1);
        self.recent.take_waiting(high_watermark, now_ms)
    }

    // -- the disk

    /// Records the end of the write that Python was running when the loan began.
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
        self.spec.synced_index = last_index;
        self.recent.end_watches();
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
        let pending = self.entries.range(self.count_to(self.spec.synced_index)..);
        let position = pending.clone().next()?.position;
        let batches = pending.map(|entry| entry.data.clone()).collect();
        let spec = &self.spec;
        self.writing = Some(Writing(spec.last_index, Some(spec.segment.size)));
        Some(
            self.space
                .plan(self.id, position, batches, &spec.limits, now_ms),
        )
    }

    /// Calls `send` with each frame for each follower.
    pub fn replicate(&mut self, now_ms: i64, mut send: impl FnMut(SocketId, Vec<Bytes>)) {
        let followers = match &self.spec.role {
            Role::Leader(leader) if !leader.followers.is_empty() => &leader.followers,
            _ => return self.sent_index = self.spec.last_index,
        };
        let mut send_append = |prev_index, batches| {
            let frame = encode_append(&self.spec, prev_index, batches);
            (followers.iter()).for_each(|follower| send(follower.link, frame.clone()));
            self.sent_commit = self.spec.commit_index;
        };
        if mem::take(&mut self.is_commit_due) && self.sent_index == self.spec.last_index {
            send_append(self.sent_index, Vec::new());
        }
        let unsent = (self.entries).partition_point(|it| it.last_index <= self.sent_index);
        let mut unsent = self.entries.range(unsent..).peekable();
        while let Some(first) = unsent.next() {
            let prev_index = self.sent_index;
            let most = first.position + self.spec.limits.append_bytes as u64;
            let mut batches = vec![first.data.clone()];
            self.sent_index = first.last_index;
            while let Some(entry) = unsent.next_if(|it| it.position + it.data.len() as u64 <= most)
            {
                batches.push(entry.data.clone());
                self.sent_index = entry.last_index;
            }
            self.inflight.push_back(Inflight {
                last_index: self.sent_index,
                position: first.position,
                sent_ms: now_ms,
            });
            send_append(prev_index, batches);
        }
    }

    /// Whether followers have to be sent the commit index, which no heartbeat carries now.
    pub fn has_unsent_commit(&self) -> bool {
        let has_followers = matches!(&self.spec.role, Role::Leader(it) if !it.followers.is_empty());
        has_followers && self.shares_heartbeats && self.sent_commit < self.spec.commit_index
    }

    /// Makes the next `replicate` send the commit index, even if there are no new entries.
    pub fn announce_commit(&mut self) {
        self.is_commit_due = true;
    }

    /// On a follower, returns the link to the leader and the reply to send, if one is due.
    pub fn take_reply(&mut self) -> Option<(SocketId, Reply)> {
        let Role::Follower(link) = self.spec.role else {
            return None;
        };
        let reply = Reply {
            term: self.spec.term.into(),
            received: self.spec.last_index,
            matched: self.spec.synced_index,
        };
        mem::take(&mut self.is_reply_due).then_some((link, reply))
    }

    /// Returns the next waiter whose batch can be acknowledged.
    pub fn take_waiter(&mut self) -> Option<Waiter> {
        let reached = [self.spec.synced_index, self.settled_index()];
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
            let index = &mut self.spec.segment.index;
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

    fn has_settled_more(&self) -> bool {
        self.settled_index() > self.reported.settled_index
    }

    /// Whether Python's copy of the log's end or of the followers' progress is out of date.
    pub fn is_report_needed(&self) -> bool {
        self.has_settled_more() || (self.shares_heartbeats && self.has_news)
    }

    /// Whether the next round must report this loan. Other changes are reported in rotation.
    pub fn is_report_due(&self, now_ms: i64) -> bool {
        let has_grown = self.spec.segment.size - self.reported.size >= GROWTH_BYTES
            || self.space.allocated - self.reported.allocated >= GROWTH_BYTES;
        (self.has_news && (has_grown || self.keeps_batches || !self.shares_heartbeats))
            || self.has_lagging_follower(now_ms) != self.reported.has_lagging_follower
    }

    fn has_lagging_follower(&self, now_ms: i64) -> bool {
        (self.inflight.front()).is_some_and(|it| now_ms - it.sent_ms >= self.spec.limits.stall_ms)
    }

    /// `synced_ms`: when the disk last ended a write of any log.
    pub fn find_end_reason(&self, now_ms: i64, synced_ms: i64) -> Option<EndReason> {
        if self.is_stopped {
            Some(EndReason::Stopped)
        } else if self.has_stalled(now_ms, synced_ms) {
            Some(EndReason::Stalled)
        } else {
            let is_idle = now_ms - self.idle_since_ms >= self.spec.limits.idle_ms;
            (is_idle && !self.shares_heartbeats).then_some(EndReason::Idle)
        }
    }

    fn has_stalled(&self, now_ms: i64, synced_ms: i64) -> bool {
        let (spec, is_leader) = (&self.spec, matches!(self.spec.role, Role::Leader(_)));
        let done_index = match is_leader {
            true => self.settled_index(),
            false => spec.synced_index,
        };
        let Some(oldest) = self.entries.get(self.count_to(done_index)) else {
            return false;
        };
        let stall_ms = spec.limits.stall_ms;
        let is_only_the_disk = is_leader && spec.commit_index > spec.synced_index;
        let hung_ms = now_ms - oldest.appended_ms.max(synced_ms);
        let mut waiters = self.waiters.iter().flatten();
        (is_only_the_disk && hung_ms >= stall_ms / HUNG_DISK_PARTS)
            || now_ms - oldest.appended_ms >= stall_ms * PATIENCE
            || waiters.any(|it| it.deadline_ms - now_ms <= BEFORE_TIMEOUT_MS)
    }

    pub fn take_report(&mut self, now_ms: i64) -> Report {
        self.report_to(self.settled_index(), now_ms)
    }

    fn report_to(&mut self, last_index: i64, now_ms: i64) -> Report {
        let mut batches = Vec::new();
        for entry in self.entries.drain(..self.count_to(last_index)) {
            self.spec.segment.index.note(&entry, &mut Vec::new());
            batches.push(entry.data);
        }
        let mut followers = Vec::new();
        if let Role::Leader(leader) = &mut self.spec.role {
            followers.clone_from(&leader.followers);
            (leader.followers.iter_mut()).for_each(|each| each.has_replied = false);
        }
        (self.has_news, self.is_watched) = (false, false);
        self.reported = Reported {
            settled_index: last_index,
            size: self.spec.segment.size,
            allocated: self.space.allocated,
            has_lagging_follower: self.has_lagging_follower(now_ms),
        };
        let (produced_bytes, produced_records) = mem::take(&mut self.produced);
        Report {
            loan: self.id,
            summary: self.summary.take(),
            batches,
            synced_index: self.spec.synced_index,
            commit_index: self.spec.commit_index,
            followers,
            allocated: self.space.allocated,
            has_appended: mem::take(&mut self.has_appended),
            produced_bytes,
            produced_records,
            has_lagging_follower: self.reported.has_lagging_follower,
            end_reason: None,
        }
    }

    pub fn recall(mut self, now_ms: i64) -> Recalled {
        self.recent.end_watches();
        let report = self.report_to(self.spec.last_index, now_ms);
        let size = self.spec.segment.size;
        let count_inflight = |matched| {
            let oldest = self.inflight.iter().find(|it| it.last_index > matched);
            oldest.map_or(0, |it| size - it.position)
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
