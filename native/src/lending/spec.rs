//! The values with which Python starts a loan, and the reports that Python gets back.

use bytes::Bytes;

use super::producers::Producer;
use super::summary::{IndexTail, Summary};
use crate::wire::fields::TopicId;

pub type LoanId = u64;
/// Identifies a client's connection or a *link*, which is a connection to another broker.
pub type SocketId = u64;

pub struct LoanSpec {
    pub group: Bytes,
    pub term: i32,
    pub last_index: i64,
    pub synced_index: i64,
    pub commit_index: i64,
    pub next_offset: i64,
    pub role: Role,
    /// The producer id and the first offset of each open transaction.
    pub open_transactions: Vec<(i64, i64)>,
    /// With write caching, a write is delayed while fewer bytes than this are pending.
    pub flush_bytes: Option<u64>,
    pub segment: Segment,
    pub limits: Limits,
}

pub enum Role {
    Leader(Leader),
    /// A follower accepts appends only on this link from its leader.
    Follower(SocketId),
}

pub struct Leader {
    pub topic: TopicId,
    pub partition: i32,
    pub start_offset: i64,
    /// The number of replicas, including the leader, that must sync an entry to commit it.
    pub majority: usize,
    /// Whether at least `min.insync.replicas` replicas are in sync.
    pub takes_acks_all: bool,
    /// The producers that the loan may check without Python, with their ids.
    pub producers: Vec<(i64, Producer)>,
    /// The greatest id of the other producers that Python knows; -1 if there are none.
    pub withheld_producer_id: i64,
    /// The voters that were sent the whole log. Python serves the others.
    pub followers: Vec<Follower>,
}

#[derive(Clone, Copy)]
pub struct Follower {
    pub link: SocketId,
    pub received: i64,
    pub matched: i64,
    /// Whether the follower has replied since the last report.
    pub has_replied: bool,
    /// The index whose commit the follower's consumers wait for, or -1.
    pub awaited: i64,
    /// The last commit index that the follower was sent.
    pub sent_commit: i64,
}

impl Follower {
    pub fn new(link: SocketId, received: i64, matched: i64) -> Self {
        Self {
            link,
            received,
            matched,
            has_replied: false,
            awaited: -1,
            sent_commit: -1,
        }
    }
}

/// The active segment. Only Python rolls segments.
pub struct Segment {
    pub size: u64,
    pub allocated: u64,
    pub first_timestamp: i64,
    /// By how much a timestamp in the segment may exceed `first_timestamp`.
    pub span_ms: i64,
    /// How long after the start of the loan the segment still takes records.
    pub remaining_ms: i64,
    pub index: IndexTail,
    /// The segment's name in the append journal, or None if each write syncs the segment.
    pub journal_name: Option<Bytes>,
}

#[derive(Clone, Copy)]
pub struct Limits {
    pub segment_bytes: u64,
    pub preallocate_bytes: u64,
    /// Direct I/O writes whole blocks of this size.
    pub block_bytes: u64,
    /// A write of this size gets no zeros, and overlaps with the syncs of other such writes.
    pub long_write_bytes: u64,
    /// The maximum size of one append to a follower.
    pub append_bytes: usize,
    /// How many bytes the local disk or a follower may lag behind.
    pub lag_bytes: u64,
    /// A follower counts as lagging if it has not acknowledged an append after this time. See also
    /// `Loan::has_stalled`.
    pub stall_ms: i64,
    /// The time without a new entry after which `EndReason::Idle` can apply.
    pub idle_ms: i64,
}

/// Why Python has to recall a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The loan had an input after the lease expired, or a write failed or was slow.
    Stopped,
    /// An entry has waited too long. Unlike the extension, Python can resend entries, and can
    /// acknowledge them before the leader's own sync.
    Stalled,
    /// The log has no new entries, and its loan costs heartbeats or a scarce file descriptor.
    Idle,
}

/// What has happened since the last report.
pub struct Report {
    pub loan: LoanId,
    /// A summary of new *settled* entries, which are committed and synced on this broker.
    pub summary: Option<Summary>,
    /// The entries after the summary. They are settled, except in a recall or with write caching.
    pub batches: Vec<Bytes>,
    pub synced_index: i64,
    pub commit_index: i64,
    /// With write caching, the last index that a majority has in memory. Otherwise -1.
    pub received_index: i64,
    pub followers: Vec<Follower>,
    pub allocated: u64,
    pub has_appended: bool,
    pub produced_bytes: u64,
    pub produced_records: i64,
    /// A follower has not acknowledged an append within `stall_ms`.
    pub has_lagging_follower: bool,
    pub end_reason: Option<EndReason>,
}

/// The final state of a recalled loan.
pub struct Recalled {
    pub report: Report,
    /// The followers were sent the entries up to here.
    pub sent_index: i64,
    /// For each follower, the bytes that were sent but not acknowledged.
    pub inflight_bytes: Vec<u64>,
    /// The end position of the writes that still run. One `EndedWrite` will report their result.
    pub writing_to: Option<u64>,
    pub waiters: Vec<Waiter>,
}

/// One batch of a request that is not answered yet.
#[derive(Clone, Copy)]
pub struct Waiter {
    pub ticket: Ticket,
    pub last_index: i64,
    /// Whether the request has acks=all. Otherwise the batch waits only for the local sync.
    pub needs_commit: bool,
    /// Whether a copy in memory counts as synced, because of write caching.
    pub is_cached: bool,
    pub deadline_ms: i64,
}

/// Identifies one batch of a Produce request on a lent connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ticket {
    pub client: SocketId,
    /// The number of the request on its connection.
    pub request: u64,
    /// The number of the batch in its request.
    pub batch: usize,
}
