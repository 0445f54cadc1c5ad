//! Long writes of one log, whose syncs overlap.

use super::running_writes::EndedWrite;
use super::shard::Shard;
use super::spec::{LoanId, Role};
use super::test_loans::{Recorded, lead, make_batch, make_spec};
use super::writes::{Failure, Write};
use crate::wire::batch::HEADER_SIZE;

const LOAN: LoanId = 1;
/// A write of this many batches is long.
const LONG: usize = 2;
const EIO: i32 = 5;
const ENOSPC: i32 = 28;

/// The only replica of a partition.
struct Lent(Shard);

impl Lent {
    fn new() -> Self {
        let Role::Leader(mut leader) = lead() else {
            unreachable!()
        };
        (leader.followers, leader.majority) = (Vec::new(), 1);
        let mut spec = make_spec(Role::Leader(leader));
        spec.limits.long_write_bytes = (LONG * HEADER_SIZE) as u64;
        let mut shard = Shard::default();
        shard.renew(1_000);
        shard.lend(LOAN, spec);
        Self(shard)
    }

    /// Appends batches, and returns the write that begins.
    fn append(&mut self, batches: usize) -> Option<Write> {
        for _ in 0..batches {
            self.0.append(LOAN, make_batch(-1, -1), None).unwrap();
        }
        let mut outputs = Recorded::default();
        self.0.end_turn(&mut outputs);
        outputs.writes.pop()
    }

    fn begin_sync(&mut self) -> Write {
        let write = self.append(LONG).expect("a write begins");
        self.0.begin_sync(LOAN);
        write
    }

    /// Returns the number of batches that are committed afterwards.
    fn end(&mut self, write: &Write, failure: Option<Failure>) -> Option<usize> {
        let ended = EndedWrite {
            loan: LOAN,
            position: write.position,
            failure,
            sync_ms: 0,
        };
        self.0.end_write(ended, &mut Recorded::default());
        let committed = self.0.find(LOAN)?.spec.commit_index - make_spec(lead()).commit_index;
        Some(committed as usize)
    }

    fn list_results(&self) -> Vec<Option<Failure>> {
        self.0.ended_writes.iter().map(|it| it.failure).collect()
    }
}

#[test]
fn a_long_write_begins_when_the_bytes_of_the_previous_one_are_in_the_file() {
    let mut lent = Lent::new();
    let first = lent.append(LONG).unwrap();
    assert!(first.is_long && lent.append(LONG).is_none());
    lent.0.begin_sync(LOAN);
    let second = lent.append(0).unwrap();
    assert_eq!(second.position, first.padding.start);
    assert_eq!(second.batches.len(), LONG);
}

#[test]
fn a_short_write_and_a_fifth_one_wait_for_a_sync() {
    let mut lent = Lent::new();
    let first = lent.begin_sync();
    assert!(lent.append(1).is_none());
    (0..3).for_each(|_| drop(lent.begin_sync()));
    assert!(lent.append(LONG).is_none());
    lent.end(&first, None);
    assert!(lent.append(0).is_some());
}

#[test]
fn a_write_counts_only_after_its_own_sync_and_all_earlier_ones() {
    let mut lent = Lent::new();
    let writes = [(); 3].map(|()| lent.begin_sync());
    assert_eq!(lent.end(&writes[1], None), Some(0));
    assert_eq!(lent.end(&writes[0], None), Some(2 * LONG));
    assert_eq!(lent.end(&writes[2], None), Some(3 * LONG));
    assert_eq!(lent.list_results(), []);
}

#[test]
fn after_a_failed_sync_no_running_write_counts() {
    let failure = Some(Failure::Sync(EIO));
    for (failed, other) in [(0, 1), (1, 0)] {
        let mut lent = Lent::new();
        let writes = [(); 2].map(|()| lent.begin_sync());
        assert_eq!(lent.end(&writes[failed], failure), Some(0));
        assert_eq!(lent.list_results(), [], "the file is still in use");
        assert_eq!(lent.end(&writes[other], None), Some(0));
        assert_eq!(lent.list_results(), [failure]);
    }
}

#[test]
fn python_gets_the_worst_result_when_the_last_write_of_a_recalled_loan_has_ended() {
    let (full, lost) = (Some(Failure::Write(ENOSPC)), Some(Failure::Sync(EIO)));
    for (results, worst) in [
        ([None, None], None),
        ([full, None], full),
        ([full, lost], lost),
        ([lost, full], lost),
    ] {
        let mut lent = Lent::new();
        let writes = [(); 2].map(|()| lent.begin_sync());
        lent.end(&writes[1], results[0]);
        let recalled = lent.0.recall(LOAN).unwrap();
        assert_eq!(recalled.writing_to, Some(writes[1].padding.start));
        assert_eq!(lent.list_results(), []);
        lent.end(&writes[0], results[1]);
        assert_eq!(lent.list_results(), [worst]);
    }
}
