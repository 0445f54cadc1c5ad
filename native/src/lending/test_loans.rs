//! The rules of a loan, one shard and one log at a time. The simulator tests them together.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::Outputs;
use super::backlogs::Backlog;
use super::producers::Producer;
use super::running_writes::EndedWrite;
use super::shard::{Shard, Totals};
use super::spec::{
    EndReason, Follower, Leader, Limits, LoanId, LoanSpec, Report, Role, Segment, SocketId, Ticket,
    Waiter,
};
use super::subscription::{End, Query};
use super::summary::IndexTail;
use super::writes::Write;
use crate::wire::batch::{HEADER_SIZE, Header, Sequence};
use crate::wire::rpc::{Append, AppendHead, Frame, Reply};

const LOAN: LoanId = 1;
const LINKS: [SocketId; 2] = [101, 102];
const CONSUMER: SocketId = 7;
const TERM: i32 = 3;
/// Indexes equal offsets here.
const LENT_INDEX: i64 = 9;
const STALL_MS: i64 = 500;
const IDLE_MS: i64 = 1_500;
const LEASE_MS: i64 = 600;
const VOUCHED: Sequence = Sequence {
    producer_id: 20,
    epoch: 0,
    number: 5,
};
const WITHHELD_ID: i64 = 10;

#[derive(Default)]
pub struct Recorded {
    frames: Vec<(SocketId, Bytes)>,
    pub writes: Vec<Write>,
    resumed: Vec<SocketId>,
}

impl Outputs for Recorded {
    fn send(&mut self, socket: SocketId, pieces: Vec<Bytes>) {
        self.frames.push((socket, pieces.concat().into()));
    }

    fn write(&mut self, write: Write) {
        self.writes.push(write);
    }

    fn resume(&mut self, socket: SocketId) {
        self.resumed.push(socket);
    }

    fn wake_python(&mut self) {}
}

pub fn lead() -> Role {
    let follower = |link| Follower::new(link, LENT_INDEX, LENT_INDEX);
    Role::Leader(Leader {
        topic: [1; 16],
        partition: 0,
        start_offset: 0,
        majority: 2,
        takes_acks_all: true,
        producers: vec![(
            VOUCHED.producer_id,
            Producer {
                next: Some(VOUCHED),
                transactional: None,
            },
        )],
        withheld_producer_id: WITHHELD_ID,
        followers: LINKS.map(follower).into(),
    })
}

pub fn make_spec(role: Role) -> LoanSpec {
    LoanSpec {
        group: Bytes::from_static(b"group"),
        term: TERM,
        last_index: LENT_INDEX,
        synced_index: LENT_INDEX,
        commit_index: LENT_INDEX,
        next_offset: LENT_INDEX + 1,
        role,
        open_transactions: Vec::new(),
        flush_bytes: None,
        segment: Segment {
            size: 1_000,
            allocated: 1 << 20,
            first_timestamp: 1,
            span_ms: 1 << 30,
            remaining_ms: 1 << 30,
            journal_name: None,
            index: IndexTail {
                interval: 4_096,
                next_position: 4_096,
                header_crc: 0,
                max_timestamp: 1,
            },
        },
        limits: Limits {
            segment_bytes: 1 << 30,
            preallocate_bytes: 1 << 20,
            block_bytes: 4_096,
            long_write_bytes: 96 << 10,
            append_bytes: 1 << 20,
            lag_bytes: 16 << 20,
            stall_ms: STALL_MS,
            idle_ms: IDLE_MS,
        },
    }
}

/// The header of a batch with one record, which follows the lent log. No rule here reads records.
pub fn make_batch(producer_id: i64, sequence: i32) -> BytesMut {
    let mut batch = BytesMut::new();
    batch.put_i64(LENT_INDEX + 1);
    batch.put_i32(HEADER_SIZE as i32 - 12);
    batch.put_i32(TERM);
    batch.put_u8(2);
    batch.put_bytes(0, 4 + 2 + 4);
    for number in [1, 1, producer_id] {
        batch.put_i64(number);
    }
    batch.put_i16(0);
    batch.put_i32(sequence);
    batch.put_i32(1);
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

/// A shard with loans whose groups share heartbeats, and the position of each loan's last write.
struct Lent(Shard, HashMap<LoanId, u64>);

impl Lent {
    fn new(role: Role) -> Self {
        let mut lent = Self(Shard::default(), HashMap::new());
        lent.0.renew(LEASE_MS);
        lent.add(LOAN, role);
        lent
    }

    fn add(&mut self, id: LoanId, role: Role) {
        self.0.lend(id, make_spec(role));
        self.0.change(id, |loan| loan.share_heartbeats(true, 0));
    }

    fn append(&mut self, producer_id: i64, sequence: i32) -> bool {
        let batch = make_batch(producer_id, sequence);
        self.0.append(LOAN, batch, None).is_some()
    }

    fn end_turn(&mut self) -> Recorded {
        let mut outputs = Recorded::default();
        self.0.end_turn(&mut outputs);
        (self.1).extend(outputs.writes.iter().map(|it| (it.loan, it.position)));
        outputs
    }

    fn sync(&mut self) {
        self.sync_loan(LOAN);
    }

    fn sync_loan(&mut self, loan: LoanId) {
        let ended = EndedWrite {
            loan,
            position: self.1[&loan],
            failure: None,
            sync_ms: 0,
        };
        self.0.end_write(ended, &mut Recorded::default());
    }

    fn acknowledge(&mut self, link: SocketId) {
        let reply = Reply {
            term: TERM.into(),
            received: LENT_INDEX + 1,
            matched: LENT_INDEX + 1,
            awaited: -1,
        };
        assert!(self.0.record_reply(LOAN, link, reply));
    }

    /// One batch, which the own disk and these followers have.
    fn write(&mut self, links: &[SocketId]) {
        assert!(self.append(-1, -1));
        self.end_turn();
        self.sync();
        links.iter().for_each(|&link| self.acknowledge(link));
    }

    fn run_round(&mut self, now_ms: i64, quiet_loans: usize) -> Vec<Report> {
        self.0.advance_clock(now_ms);
        self.0.renew(LEASE_MS);
        self.0.run_round(quiet_loans)
    }

    fn find_end_reason(&mut self, now_ms: i64) -> Option<EndReason> {
        self.run_round(now_ms, 0).pop()?.end_reason
    }

    fn read(&mut self) -> Option<End> {
        let query = Query {
            socket: CONSUMER,
            offset: LENT_INDEX + 1,
            limit: Some(1 << 20),
            reads_committed: false,
        };
        self.0.read(LOAN, query)
    }
}

pub fn make_append(prev_index: i64, commit: i64, batches: Vec<BytesMut>) -> Append {
    let parse = |batch: BytesMut| (Header::parse(&batch).expect("it is whole"), batch.freeze());
    Append {
        head: AppendHead {
            term: TERM.into(),
            prev_index,
            prev_term: TERM.into(),
            commit,
        },
        entries: batches.into_iter().map(parse).collect(),
    }
}

#[test]
fn a_batch_is_visible_when_the_own_disk_and_a_majority_have_it() {
    let mut lent = Lent::new(lead());
    assert!(lent.append(-1, -1));
    let outputs = lent.end_turn();
    assert_eq!((outputs.frames.len(), outputs.writes.len()), (2, 1));
    lent.sync();
    assert_eq!(lent.read().unwrap().high_watermark, LENT_INDEX + 1);
    lent.acknowledge(LINKS[1]);
    assert_eq!(lent.read().unwrap().high_watermark, LENT_INDEX + 2);
}

#[test]
fn only_the_next_batch_of_a_vouched_producer_is_taken() {
    let mut lent = Lent::new(lead());
    let taken = [4, 6, 0, 5, 5, 6].map(|sequence| lent.append(VOUCHED.producer_id, sequence));
    assert_eq!(taken, [false, false, false, true, false, true]);
}

#[test]
fn a_producer_is_new_only_if_python_cannot_know_it() {
    let mut lent = Lent::new(lead());
    assert!(!lent.append(WITHHELD_ID, 0));
    assert!(!lent.append(WITHHELD_ID + 1, 1));
    assert!(lent.append(WITHHELD_ID + 1, 0));
    assert!(!lent.append(WITHHELD_ID + 1, 0));
}

#[test]
fn a_producer_that_python_checks_or_has_taken_back_is_not_new() {
    let mut lent = Lent::new(lead());
    (lent.0).change(LOAN, |loan| loan.producers.release(VOUCHED.producer_id));
    assert!(!lent.append(VOUCHED.producer_id, 0));
    let is_known = (lent.0).change(LOAN, |loan| loan.producers.withhold_unless_known(30));
    assert_eq!(is_known, Some(false));
    assert!(!lent.append(30, 0));
}

#[test]
fn followers_get_the_last_commit_index_once() {
    let mut lent = Lent::new(lead());
    lent.write(&LINKS);
    lent.run_round(100, 0);
    let frames = lent.end_turn().frames;
    assert_eq!(frames.iter().map(|it| it.0).collect::<Vec<_>>(), LINKS);
    let append = Frame::parse(&frames[0].1).unwrap().read_append().unwrap();
    assert_eq!(
        (append.head.commit, append.entries.len()),
        (LENT_INDEX + 1, 0)
    );
    lent.run_round(200, 0);
    assert!(lent.end_turn().frames.is_empty());
}

#[test]
fn a_follower_answers_an_append_without_entries_and_learns_its_commit_index() {
    let mut lent = Lent::new(Role::Follower(LINKS[0]));
    let first = make_append(LENT_INDEX, LENT_INDEX, vec![make_batch(-1, -1)]);
    assert!(lent.0.accept_append(LOAN, LINKS[0], first));
    assert!(
        lent.end_turn().frames.is_empty(),
        "no reply before the sync"
    );
    lent.sync();
    lent.end_turn();
    for (prev_index, fits) in [(LENT_INDEX + 2, false), (LENT_INDEX + 1, true)] {
        let empty = make_append(prev_index, prev_index, Vec::new());
        assert_eq!(lent.0.accept_append(LOAN, LINKS[0], empty), fits);
        assert_eq!(lent.end_turn().frames.len(), usize::from(fits));
    }
    assert_eq!(
        lent.0.take_report(LOAN).unwrap().commit_index,
        LENT_INDEX + 1
    );
}

#[test]
fn a_follower_that_does_not_acknowledge_is_reported_until_it_does() {
    let mut lent = Lent::new(lead());
    lent.write(&LINKS[..1]);
    assert!(lent.run_round(STALL_MS - 1, 0).is_empty());
    let report = lent.run_round(STALL_MS, 0).remove(0);
    assert_eq!(
        (report.has_lagging_follower, report.end_reason),
        (true, None)
    );
    lent.acknowledge(LINKS[1]);
    assert!(!lent.run_round(STALL_MS + 1, 0)[0].has_lagging_follower);
}

#[test]
fn an_entry_that_waits_for_a_majority_stalls_the_loan() {
    let mut lent = Lent::new(lead());
    lent.write(&[]);
    assert_eq!(lent.find_end_reason(4 * STALL_MS - 1), None);
    assert_eq!(lent.find_end_reason(4 * STALL_MS), Some(EndReason::Stalled));
}

#[test]
fn python_gets_a_waiting_request_before_its_timeout() {
    let mut lent = Lent::new(lead());
    lent.write(&[]);
    let waiter = Waiter {
        is_cached: false,
        ticket: Ticket {
            client: 1,
            request: 0,
            batch: 0,
        },
        last_index: LENT_INDEX + 1,
        needs_commit: true,
        deadline_ms: 1_000,
    };
    lent.0.change(LOAN, |loan| loan.add_waiter(waiter));
    assert_eq!(lent.find_end_reason(700), None);
    assert_eq!(lent.find_end_reason(800), Some(EndReason::Stalled));
}

#[test]
fn a_leader_waits_longer_for_a_disk_that_ends_other_writes() {
    let mut lent = Lent::new(lead());
    lent.add(2, lead());
    assert!(lent.0.append(2, make_batch(-1, -1), None).is_some());
    assert!(lent.append(-1, -1));
    lent.end_turn();
    LINKS.into_iter().for_each(|link| lent.acknowledge(link));
    lent.0.advance_clock(STALL_MS - 1);
    lent.sync_loan(2);
    assert_eq!(lent.find_end_reason(STALL_MS), None);
}

#[test]
fn an_entry_that_waits_only_for_the_leaders_disk_stalls_the_loan_sooner() {
    let mut lent = Lent::new(lead());
    assert!(lent.append(-1, -1));
    lent.end_turn();
    LINKS.into_iter().for_each(|link| lent.acknowledge(link));
    assert_eq!(lent.find_end_reason(STALL_MS / 4 - 1), None);
    assert_eq!(lent.find_end_reason(STALL_MS / 4), Some(EndReason::Stalled));
}

#[test]
fn a_follower_stalls_by_its_disk_and_not_by_a_missing_commit() {
    for (is_synced, expected) in [(true, None), (false, Some(EndReason::Stalled))] {
        let mut lent = Lent::new(Role::Follower(LINKS[0]));
        let append = make_append(LENT_INDEX, LENT_INDEX, vec![make_batch(-1, -1)]);
        assert!(lent.0.accept_append(LOAN, LINKS[0], append));
        lent.end_turn();
        if is_synced {
            lent.sync();
        }
        assert_eq!(lent.find_end_reason(4 * STALL_MS), expected);
    }
}

#[test]
fn python_learns_of_a_slow_sync() {
    let mut lent = Lent::new(lead());
    assert!(lent.append(-1, -1));
    lent.end_turn();
    let ended = EndedWrite {
        loan: LOAN,
        position: lent.1[&LOAN],
        failure: None,
        sync_ms: 1_000,
    };
    lent.0.end_write(ended, &mut Recorded::default());
    assert_eq!(lent.0.ended_writes.len(), 1);
    assert_eq!(lent.find_end_reason(0), Some(EndReason::Stopped));
}

#[test]
fn an_idle_loan_stays_unless_it_costs_heartbeats() {
    let (mut lent, late_ms) = (Lent::new(lead()), 3_600_000);
    assert_eq!(lent.find_end_reason(late_ms), None);
    (lent.0).change(LOAN, |loan| loan.share_heartbeats(false, late_ms));
    assert_eq!(lent.find_end_reason(late_ms + IDLE_MS - 1), None);
    assert_eq!(
        lent.find_end_reason(late_ms + IDLE_MS),
        Some(EndReason::Idle)
    );
}

#[test]
fn a_round_reports_few_quiet_loans_and_each_gets_its_turn() {
    let mut lent = Lent::new(lead());
    (2..=5).for_each(|id| lent.add(id, lead()));
    let mut run_round = || {
        for id in 1..=5 {
            lent.0.change(id, |loan| loan.has_news = true);
        }
        let reports = lent.run_round(0, 2);
        reports.iter().map(|it| it.loan).collect::<Vec<_>>()
    };
    assert_eq!([(); 3].map(|()| run_round()), [[1, 2], [3, 4], [5, 1]]);
}

#[test]
fn after_the_lease_a_loan_does_nothing_and_stops_only_if_it_had_an_input() {
    let mut lent = Lent::new(lead());
    lent.add(2, lead());
    lent.end_turn();
    lent.0.advance_clock(LEASE_MS);
    assert!(lent.0.find(LOAN).is_none() && lent.read().is_none());
    assert!(!lent.append(-1, -1));
    let reports = lent.run_round(LEASE_MS, 0);
    let ended: Vec<_> = reports.iter().map(|it| (it.loan, it.end_reason)).collect();
    assert_eq!(ended, [(LOAN, Some(EndReason::Stopped))]);
    assert!(lent.0.append(2, make_batch(-1, -1), None).is_some());
}

#[test]
fn a_waiting_consumer_is_resumed_by_the_commit_and_finds_the_batch_in_memory() {
    let mut lent = Lent::new(lead());
    let watch = lent.read().unwrap().watch.unwrap();
    lent.run_round(60_000, 0);
    assert!(lent.append(-1, -1));
    assert!(lent.end_turn().resumed.is_empty() && watch.is_unchanged());
    lent.sync();
    lent.acknowledge(LINKS[0]);
    assert!(!watch.is_unchanged());
    assert_eq!(lent.end_turn().resumed, [CONSUMER]);
    assert_eq!(lent.read().unwrap().batches.len(), 1);
}

#[test]
fn a_batch_leaves_memory_after_five_seconds_although_a_consumer_goes_on_asking() {
    let mut lent = Lent::new(lead());
    lent.read();
    lent.write(&LINKS);
    lent.end_turn();
    let counts = [1, 2, 3, 4, 5].map(|seconds| {
        lent.run_round(1_000 * seconds, 0);
        lent.read().unwrap().batches.len()
    });
    assert_eq!(counts, [1, 1, 1, 1, 0]);
}

#[test]
fn a_consumer_that_has_left_is_not_resumed() {
    let mut lent = Lent::new(lead());
    lent.read();
    lent.0.remove_consumer(LOAN, CONSUMER);
    lent.write(&LINKS);
    assert!(lent.end_turn().resumed.is_empty());
}

#[test]
fn only_a_follower_with_a_consumer_gets_the_commit_index_at_once() {
    let (mut leader, mut follower) = (Lent::new(lead()), Lent::new(Role::Follower(LINKS[0])));
    let pass = |frame: &Bytes, to: &mut Lent| {
        let append = Frame::parse(frame).unwrap().read_append().unwrap();
        assert!(to.0.accept_append(LOAN, LINKS[0], append));
        to.end_turn()
    };
    follower.read().unwrap();
    leader.append(-1, -1);
    pass(&leader.end_turn().frames[0].1, &mut follower);
    follower.sync();
    let synced = follower.end_turn();
    assert!(synced.resumed.is_empty());
    let replies = Frame::parse(&synced.frames[0].1).unwrap().read_replies();
    leader.0.record_reply(LOAN, LINKS[0], replies.unwrap()[0].1);
    leader.acknowledge(LINKS[1]);
    assert!(
        leader.end_turn().frames.is_empty(),
        "the leader does not serve the record yet"
    );
    leader.sync();
    let frames = leader.end_turn().frames;
    assert_eq!((frames.len(), frames[0].0), (1, LINKS[0]));
    let committed = pass(&frames[0].1, &mut follower);
    assert_eq!(
        (committed.resumed, committed.frames.len()),
        (vec![CONSUMER], 0)
    );
}

fn cache_writes(role: Role) -> Lent {
    let mut lent = Lent::new(role);
    lent.0
        .change(LOAN, |it| it.spec.flush_bytes = Some(1 << 20));
    lent
}

#[test]
fn a_cached_batch_is_visible_in_the_memory_of_a_majority_and_written_by_the_round() {
    let mut lent = cache_writes(lead());
    lent.append(-1, -1);
    assert!(lent.end_turn().writes.is_empty());
    assert!(lent.read().unwrap().batches.is_empty());
    let reply = Reply {
        term: TERM.into(),
        received: LENT_INDEX + 1,
        matched: LENT_INDEX,
        awaited: -1,
    };
    lent.0.record_reply(LOAN, LINKS[0], reply);
    assert_eq!(lent.end_turn().resumed, [CONSUMER]);
    assert_eq!(lent.read().unwrap().batches.len(), 1);
    let report = lent.0.take_report(LOAN).unwrap();
    assert_eq!((report.batches.len(), report.commit_index), (1, LENT_INDEX));
    lent.run_round(100, 0);
    assert_eq!(lent.end_turn().writes.len(), 1);
    assert!(lent.0.recall(LOAN).unwrap().report.batches.is_empty());
}

#[test]
fn cached_batches_are_acknowledged_only_a_window_ahead_of_the_disks() {
    for needs_commit in [true, false] {
        let mut lent = cache_writes(lead());
        let window = 2 * HEADER_SIZE as u64;
        (lent.0).change(LOAN, |it| it.spec.limits.lag_bytes = 2 * window);
        for request in 1..=3 {
            assert!(lent.append(-1, -1));
            let waiter = Waiter {
                ticket: Ticket {
                    client: CONSUMER,
                    request,
                    batch: 0,
                },
                last_index: LENT_INDEX + request as i64,
                needs_commit,
                is_cached: true,
                deadline_ms: i64::MAX,
            };
            lent.0.change(LOAN, |it| it.add_waiter(waiter));
        }
        lent.run_round(100, 0);
        let count_answers = |lent: &mut Lent, matched| {
            let reply = Reply {
                term: TERM.into(),
                received: LENT_INDEX + 3,
                matched,
                awaited: -1,
            };
            lent.0.record_reply(LOAN, LINKS[0], reply);
            lent.0.end_turn(&mut Recorded::default()).len()
        };
        let mut outputs = Recorded::default();
        let at_once = lent.0.end_turn(&mut outputs).len();
        lent.1.insert(LOAN, outputs.writes[0].position);
        assert_eq!(at_once + count_answers(&mut lent, LENT_INDEX), 2);
        lent.sync();
        assert_eq!(count_answers(&mut lent, LENT_INDEX), 0);
        assert_eq!(count_answers(&mut lent, LENT_INDEX + 1), 1);
    }
}

#[test]
fn a_follower_that_caches_writes_replies_before_its_sync() {
    let mut lent = cache_writes(Role::Follower(LINKS[0]));
    let append = make_append(LENT_INDEX, LENT_INDEX, vec![make_batch(-1, -1)]);
    lent.0.accept_append(LOAN, LINKS[0], append);
    let frames = lent.end_turn().frames;
    let (_, reply) = Frame::parse(&frames[0].1).unwrap().read_replies().unwrap()[0];
    assert_eq!(
        (reply.received, reply.matched),
        (LENT_INDEX + 1, LENT_INDEX)
    );
}

#[test]
#[should_panic(expected = "the synced index 11 is past the last index 10")]
fn a_loan_whose_indexes_are_out_of_order_acknowledges_nothing() {
    let mut lent = Lent::new(lead());
    assert!(lent.append(-1, -1));
    (lent.0).change(LOAN, |loan| loan.spec.synced_index = LENT_INDEX + 2);
    lent.end_turn();
}

#[test]
fn producers_wait_for_a_majority_of_slow_links_and_a_full_link_ends_the_loan() {
    let totals = Arc::new(Totals::default());
    let mut lent = Lent(
        Shard::new(Arc::clone(&totals), Arc::default()),
        HashMap::new(),
    );
    lent.0.renew(LEASE_MS);
    lent.add(LOAN, lead());
    let set = |link, is_full| {
        let topics = vec![Bytes::new()];
        totals
            .backlogs
            .set(link, Some(&Backlog { topics, is_full }))
    };
    set(LINKS[0], false);
    assert!(!lent.0.is_backlogged(LOAN));
    set(LINKS[1], false);
    assert!(lent.0.is_backlogged(LOAN) && lent.append(-1, -1));
    set(LINKS[1], true);
    assert!(!lent.append(-1, -1));
}

#[test]
fn a_follower_answers_a_question_about_an_earlier_entry() {
    let mut lent = Lent::new(Role::Follower(LINKS[0]));
    let mut accept =
        |prev, batches| (lent.0).accept_append(LOAN, LINKS[0], make_append(prev, 0, batches));
    assert!(!accept(LENT_INDEX + 1, vec![]));
    assert!(!accept(LENT_INDEX - 1, vec![make_batch(-1, -1)]));
    assert!(accept(LENT_INDEX - 1, vec![]));
    assert_eq!(lent.end_turn().frames.len(), 1);
}
