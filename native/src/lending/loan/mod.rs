//! The lent end of one log: it grows by batches of one term, within one segment.
//!
//! ```text
//! Python's log | settled, not reported | synced | in the running writes  | pending
//!              |<--------------------------- `entries` ------------------------->|
//! ```
//!
//! An entry is settled when it is committed and on this disk. A loan refuses every input except
//! ordinary appends and replies. Python then recalls the loan and handles the input. The references
//! are `quorate_broker.core.raft.leading` and `raft.following`.
//!
//! While the group shares its broker's heartbeats, Python does nothing for it. The loan then sends
//! the commit index to the followers, and reports a follower that lags.
//!
//! Consumers read the *visible* entries. These are the settled entries and, on a leader with write
//! caching, the entries that a majority has in memory.

mod invariants;
mod reads;
mod reports;

use std::collections::VecDeque;
use std::mem;

use bytes::{Bytes, BytesMut};

use super::caching::{FlushDelay, Pending};
use super::producers::Producers;
use super::recent::Recent;
use super::running_writes::{EndedWrite, RunningWrites};
use super::spec::{Follower, LoanId, LoanSpec, Role, SocketId, Waiter};
use super::summary::Summary;
use super::transactions::Transactions;
use super::writes::{Space, Write};
use crate::wire::batch::{Header, Kind, NO_TIME};
use crate::wire::fields::require;
use crate::wire::rpc::{self, Append, AppendHead, Reply};
use reports::Announcements;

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

/// An append that a follower has not acknowledged.
struct Inflight {
    last_index: i64,
    /// The position of the append's first entry in the segment.
    position: u64,
    sent_ms: i64,
}

/// What Python knows from the last report.
struct Reported {
    /// The end of Python's log. With write caching, `entries` may begin before it.
    last_index: i64,
    received_index: i64,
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
        // A follower must not serve records that its leader does not serve yet.
        commit: spec.commit_index.min(spec.synced_index),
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
    /// The greatest timestamp in the segment.
    newest_ms: i64,
    /// After this time, Python has to roll the segment.
    roll_at_ms: i64,
    pub producers: Producers,
    transactions: Transactions,
    flush_delay: FlushDelay,
    /// On a leader with write caching, the last index that a majority has in memory.
    received_index: i64,
    /// With write caching, the last index that may be acknowledged from memory.
    cache_end_index: i64,
    /// On a follower, the index whose commit a reply has last asked for, or -1.
    awaited_index: i64,
    space: Space,
    writes: RunningWrites,
    /// Whether a write is running that Python started before the loan. It ends at `lent_index`.
    is_python_writing: bool,
    sent_index: i64,
    is_commit_due: bool,
    inflight: VecDeque<Inflight>,
    /// The batches that wait, by `Waiter::is_cached` and then by `Waiter::needs_commit`.
    waiters: [VecDeque<Waiter>; 4],
    is_reply_due: bool,
    idle_since_ms: i64,
    shares_heartbeats: bool,
    reported: Reported,
    produced: (u64, i64),
    has_appended: bool,
    pub has_news: bool,
    /// Whether Python has to be woken as soon as more entries are settled.
    pub is_watched: bool,
    announcements: Announcements,
    /// Python has readers near the end, and wants whole batches instead of a summary.
    pub keeps_batches: bool,
    /// Whether the lease has expired or a write has failed. The loan then waits to be recalled.
    pub is_stopped: bool,
    /// Whether the loan has had an input since the last `end_turn`.
    pub is_dirty: bool,
}

impl Loan {
    pub fn new(id: LoanId, spec: LoanSpec, now_ms: i64) -> Self {
        Self {
            id,
            entries: VecDeque::new(),
            summary: None,
            recent: Recent::default(),
            lent_index: spec.last_index,
            newest_ms: spec.segment.index.max_timestamp,
            roll_at_ms: now_ms.saturating_add(spec.segment.remaining_ms),
            producers: match &spec.role {
                Role::Leader(leader) => Producers::new(leader),
                Role::Follower(_) => Producers::default(),
            },
            transactions: Transactions::new(&spec.open_transactions),
            flush_delay: FlushDelay::default(),
            received_index: -1,
            cache_end_index: -1,
            awaited_index: -1,
            space: Space::new(&spec.segment),
            writes: RunningWrites::default(),
            is_python_writing: spec.synced_index < spec.last_index,
            sent_index: spec.last_index,
            is_commit_due: false,
            inflight: VecDeque::new(),
            waiters: Default::default(),
            is_reply_due: false,
            idle_since_ms: now_ms,
            shares_heartbeats: false,
            reported: Reported {
                last_index: spec.last_index,
                received_index: -1,
                settled_index: spec.commit_index.min(spec.synced_index),
                size: spec.segment.size,
                allocated: spec.segment.allocated,
                has_lagging_follower: false,
            },
            produced: (0, 0),
            has_appended: false,
            has_news: false,
            is_watched: false,
            announcements: Announcements::default(),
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

    /// Whether this is a leader with room for the batch. `producers` decides on its producer.
    pub fn may_append(&self, header: &Header, size: usize, now_ms: i64) -> bool {
        matches!(self.spec.role, Role::Leader(_))
            && self.has_room(size as u64, header.max_timestamp, now_ms)
    }

    fn has_room(&self, size: u64, newest_ms: i64, now_ms: i64) -> bool {
        let (segment, limits) = (&self.spec.segment, &self.spec.limits);
        let unacknowledged = self
            .inflight
            .front()
            .map_or(0, |it| segment.size - it.position);
        let age_ms = newest_ms.saturating_sub(segment.first_timestamp);
        !self.is_stopped
            && segment.size + size <= limits.segment_bytes
            && (segment.first_timestamp == NO_TIME || age_ms <= segment.span_ms)
            && now_ms <= self.roll_at_ms
            && unacknowledged.max(self.held_bytes()) < limits.lag_bytes
    }

    /// Appends a batch that `may_append` has accepted, and returns the header that is stored.
    pub fn append(&mut self, header: Header, mut data: BytesMut, now_ms: i64) -> Header {
        let mut header = header.raise_append_time(&data, self.newest_ms);
        (header.base_offset, header.leader_epoch) = (self.spec.next_offset, self.spec.term);
        header.stamp(&mut data);
        self.push(header, data.freeze(), now_ms);
        self.producers.record(&header, self.spec.last_index);
        header
    }

    /// Counts a batch that came directly from a producer, for Python's metrics.
    pub fn count_produced(&mut self, size: usize, records: i64) {
        self.produced = (self.produced.0 + size as u64, self.produced.1 + records);
    }

    /// Whether this batch is acknowledged before it is synced.
    pub fn caches(&self, header: &Header) -> bool {
        self.spec.flush_bytes.is_some() && header.kind == Kind::Plain
    }

    pub fn add_waiter(&mut self, waiter: Waiter) {
        let queue = 2 * usize::from(waiter.is_cached) + usize::from(waiter.needs_commit);
        self.waiters[queue].push_back(waiter);
    }

    /// On a follower, accepts either all entries of the leader's append or none. An append without
    /// entries carries a commit index or is a probe, and is answered unless the follower has
    /// asked for it.
    pub fn accept(&mut self, link: SocketId, append: Append, now_ms: i64) -> bool {
        let is_of_leader = matches!(self.spec.role, Role::Follower(leader) if leader == link);
        if !(is_of_leader && self.is_continued_by(&append, now_ms)) {
            return false;
        }
        let is_awaited = self.spec.commit_index < append.head.commit.min(self.awaited_index);
        self.is_reply_due |= match append.entries.is_empty() {
            true => !is_awaited,
            false => self.spec.flush_bytes.is_some(),
        };
        for (header, data) in append.entries {
            self.push(header, data, now_ms);
        }
        self.learn_commit(append.head.commit);
        true
    }

    fn is_continued_by(&self, append: &Append, now_ms: i64) -> bool {
        let (head, term) = (&append.head, i64::from(self.spec.term));
        // A leader that asks for the follower's progress may not know of its own loan's last entries.
        let is_next = head.prev_index == self.spec.last_index
            || (append.entries.is_empty() && head.prev_index < self.spec.last_index);
        if (head.term, head.prev_term) != (term, term) || !is_next {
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
            is_next && self.has_room(size, header.max_timestamp, now_ms)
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
        self.newest_ms = self.newest_ms.max(header.max_timestamp);
        self.transactions.record(&header, spec.last_index);
        if header.kind != Kind::Plain {
            self.flush_delay.flush_to(spec.last_index);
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
        let sent = sent.skip(self.count_to(self.reported.last_index));
        let Role::Leader(leader) = &mut self.spec.role else {
            return None;
        };
        if self.is_stopped || self.summary.is_some() {
            return None;
        }
        leader.followers.push(follower);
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
        follower.awaited = follower.awaited.max(reply.awaited);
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
        self.commit(self.find_majority(self.spec.synced_index, |it| it.matched));
    }

    /// With write caching, makes the entries visible that a majority has in memory.
    fn advance_received(&mut self) {
        if self.spec.flush_bytes.is_none() {
            return;
        }
        self.cache_end_index = self.find_cache_end();
        let received_index = self.find_majority(self.sent_index, |it| it.received);
        let index = received_index.min(self.cache_end_index);
        if index > self.received_index {
            self.received_index = index;
            self.recent.end_watches();
            self.has_news = true;
        }
    }

    /// As `raft.leading.find_cache_end`. The other half of `lag_bytes` is left for the batches that
    /// producers send ahead, so that a slow disk does not end the loan.
    fn find_cache_end(&self) -> i64 {
        let Some(oldest) = self.entries.get(self.count_to(self.settled_index())) else {
            return self.spec.last_index;
        };
        let end = oldest.position + self.spec.limits.lag_bytes / 2;
        let beyond = (self.entries).partition_point(|it| it.position < end);
        (self.entries.get(beyond)).map_or(self.spec.last_index, |it| it.first_index() - 1)
    }

    /// Returns the highest index that a majority has reached, or -1 on a follower.
    fn find_majority(&self, own: i64, of_follower: fn(&Follower) -> i64) -> i64 {
        let Role::Leader(leader) = &self.spec.role else {
            return -1;
        };
        let ends = leader.followers.iter().map(of_follower).chain([own]);
        let is_held = |&end: &i64| ends.clone().filter(|&it| it >= end).count() >= leader.majority;
        ends.clone().filter(is_held).max().unwrap_or(-1)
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

    fn visible_index(&self) -> i64 {
        self.settled_index().max(self.received_index)
    }

    // -- the disk

    /// Records the end of the write that Python was running when the loan began.
    pub fn resume_writes(&mut self, allocated: u64) {
        if mem::take(&mut self.is_python_writing) {
            self.space.allocated = allocated;
            self.record_sync(self.lent_index);
        }
    }

    pub fn begin_sync(&mut self) {
        self.writes.begin_sync();
    }

    /// A failed or slow write stops the loan. Returns Python's result once all writes have ended.
    pub fn end_write(&mut self, ended: EndedWrite) -> Option<EndedWrite> {
        self.writes.end(ended);
        if let Some(last_index) = self.writes.take_synced() {
            self.is_reply_due = true;
            self.record_sync(last_index);
        }
        let trouble = self.writes.find_trouble()?;
        self.is_stopped = true;
        self.writes.have_ended().then_some(trouble)
    }

    fn is_writing(&self) -> bool {
        self.is_python_writing || self.writes.find_end().is_some()
    }

    fn record_sync(&mut self, last_index: i64) {
        self.spec.synced_index = last_index;
        self.recent.end_watches();
        self.has_news = true;
        if !self.is_stopped {
            self.commit_by_majority();
        }
    }

    // -- what is due at the end of a turn, unless it is stopped

    pub fn take_write(&mut self, now_ms: i64) -> Option<Write> {
        require(!self.is_python_writing)?;
        let taken_index = (self.writes.find_end()).map_or(self.spec.synced_index, |it| it.0);
        let pending = self.entries.range(self.count_to(taken_index)..);
        let first = pending.clone().next()?;
        let (position, bytes) = (first.position, self.spec.segment.size - first.position);
        let is_long = bytes >= self.spec.limits.long_write_bytes;
        require(self.writes.has_room(is_long))?;
        if let Some(flush_bytes) = self.spec.flush_bytes {
            let pending = Pending {
                first_index: first.first_index(),
                entries: pending.len(),
                bytes,
            };
            require(self.flush_delay.try_begin(pending, flush_bytes, now_ms))?;
        }
        let batches = pending.map(|entry| entry.data.clone()).collect();
        let spec = &self.spec;
        self.writes
            .begin(position, spec.segment.size, spec.last_index);
        Some(
            self.space
                .plan(self.id, position, batches, &spec.limits, now_ms),
        )
    }

    /// Calls `send` with each frame for each follower.
    pub fn replicate(&mut self, now_ms: i64, mut send: impl FnMut(SocketId, &Bytes, Vec<Bytes>)) {
        let has_entries = self.sent_index < self.spec.last_index;
        let (is_due, commit) = (mem::take(&mut self.is_commit_due), self.settled_index());
        let lacks_commit =
            |it: &Follower| it.sent_commit < commit && (is_due || it.sent_commit < it.awaited);
        if has_entries {
            self.send_entries(now_ms, send);
        } else {
            for follower in self.list_followers().iter().filter(|it| lacks_commit(it)) {
                send(
                    follower.link,
                    &self.spec.group,
                    encode_append(&self.spec, self.sent_index, Vec::new()),
                );
            }
        }
        if let Role::Leader(leader) = &mut self.spec.role {
            let informed =
                (leader.followers.iter_mut()).filter(|it| has_entries || lacks_commit(it));
            informed.for_each(|it| it.sent_commit = commit);
        }
        self.advance_received();
    }

    pub fn list_followers(&self) -> &[Follower] {
        match &self.spec.role {
            Role::Leader(leader) => &leader.followers,
            Role::Follower(_) => &[],
        }
    }

    fn send_entries(&mut self, now_ms: i64, mut send: impl FnMut(SocketId, &Bytes, Vec<Bytes>)) {
        if self.list_followers().is_empty() {
            return self.sent_index = self.spec.last_index;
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
            let frame = encode_append(&self.spec, prev_index, batches);
            (self.list_followers().iter())
                .for_each(|it| send(it.link, &self.spec.group, frame.clone()));
        }
    }

    /// Whether the loan has left work for the round: a cached write, or a commit index that no
    /// heartbeat carries to the followers.
    pub fn has_delayed_work(&self) -> bool {
        let mut followers = self.list_followers().iter();
        (self.shares_heartbeats && followers.any(|it| it.sent_commit < self.settled_index()))
            || (self.spec.flush_bytes.is_some() && self.spec.synced_index < self.spec.last_index)
    }

    /// Makes the next turn do the work of `has_delayed_work`.
    pub fn end_delays(&mut self) {
        self.is_commit_due = self.shares_heartbeats;
        self.flush_delay.flush_to(self.spec.last_index);
    }

    /// On a follower, returns the link to the leader and the reply to send, if one is due.
    pub fn take_reply(&mut self) -> Option<(SocketId, Reply)> {
        let Role::Follower(link) = self.spec.role else {
            return None;
        };
        require(mem::take(&mut self.is_reply_due))?;
        if self.is_watched || self.recent.has_consumers() {
            self.awaited_index = self.spec.last_index;
        }
        let is_waiting = self.spec.commit_index < self.awaited_index;
        let reply = Reply {
            term: self.spec.term.into(),
            received: self.spec.last_index,
            matched: self.spec.synced_index,
            awaited: if is_waiting { self.awaited_index } else { -1 },
        };
        Some((link, reply))
    }

    /// Returns the next waiter whose batch can be acknowledged.
    pub fn take_waiter(&mut self) -> Option<Waiter> {
        let reached = [
            self.spec.synced_index,
            self.settled_index(),
            self.cache_end_index,
            self.visible_index(),
        ];
        let mut queues = self.waiters.iter_mut().zip(reached);
        let (queue, _) = queues.find(|(queue, index)| {
            (queue.front()).is_some_and(|waiter| waiter.last_index <= *index)
        })?;
        queue.pop_front()
    }

    /// Releases the bytes of settled entries.
    pub fn summarize(&mut self) {
        self.transactions.settle(self.settled_index());
        self.drop_settled_to(self.reported.last_index);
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

    /// Releases the settled entries up to `index`, which Python has received as whole batches.
    fn drop_settled_to(&mut self, index: i64) {
        let count = self.count_to(index.min(self.settled_index()));
        for entry in self.entries.drain(..count) {
            self.spec.segment.index.note(&entry, &mut Vec::new());
        }
    }

    /// The number of entries in memory that end at or before `index`.
    fn count_to(&self, index: i64) -> usize {
        (self.entries).partition_point(|entry| entry.last_index <= index)
    }
}
