//! The loans of one thread. Shards have nothing in common but two counters.

use std::collections::BTreeMap;
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use bytes::{Bytes, BytesMut};

use super::Outputs;
use super::loan::Loan;
use super::subscription::{End, Query};
use super::terms::{LoanId, Progress, Recalled, Report, Role, SocketId, Terms, Ticket};
use super::writes::Failure;
use crate::wire::batch::Header;
use crate::wire::rpc::{self, Append, Reply};

/// Of all loans. Beyond it Python takes over, with its own limits.
const MAX_HELD_BYTES: u64 = 128 << 20;

/// Of all shards.
#[derive(Default)]
pub struct Totals {
    held_bytes: AtomicU64,
    /// Of all entries so far.
    appended_bytes: AtomicU64,
}

impl Totals {
    pub fn has_room(&self) -> bool {
        self.held_bytes.load(Relaxed) < MAX_HELD_BYTES
    }

    /// Calls `change`, and counts what it has done to the loan.
    fn count<T>(&self, loan: &mut Loan, change: impl FnOnce(&mut Loan) -> T) -> T {
        let (held, size) = (loan.held_bytes(), loan.terms.segment.size);
        loan.recent.serial = self.appended_bytes.load(Relaxed);
        let result = change(loan);
        if loan.held_bytes() != held {
            (self.held_bytes).fetch_add(loan.held_bytes().wrapping_sub(held), Relaxed);
        }
        if loan.terms.segment.size != size {
            (self.appended_bytes).fetch_add(loan.terms.segment.size - size, Relaxed);
        }
        result
    }
}

/// A write that has failed, or has outlived its loan.
pub struct EndedWrite {
    pub loan: LoanId,
    pub failure: Option<Failure>,
    pub sync_ms: u64,
}

#[derive(Default)]
pub struct Shard {
    totals: Arc<Totals>,
    loans: BTreeMap<LoanId, Loan>,
    dirty: Vec<LoanId>,
    /// Whether there are dirty loans; it is read without the lock.
    is_due: Arc<AtomicBool>,
    urgent: Vec<LoanId>,
    pub ended_writes: Vec<EndedWrite>,
    /// Its loans stop at this time.
    expires_ms: i64,
    pub now_ms: i64,
}

impl Shard {
    pub fn new(totals: Arc<Totals>, is_due: Arc<AtomicBool>) -> Self {
        Self {
            totals,
            is_due,
            ..Self::default()
        }
    }

    /// Before any other input. The time is monotonic.
    pub fn advance_clock(&mut self, now_ms: i64) {
        if self.now_ms < self.expires_ms && now_ms >= self.expires_ms {
            self.stop_all();
        }
        self.now_ms = now_ms;
    }

    fn stop_all(&mut self) {
        (self.loans.values_mut()).for_each(|loan| loan.is_stopped = true);
    }

    /// A loan that has stopped stays so.
    pub fn renew(&mut self, lease_ms: i64) {
        self.expires_ms = self.now_ms.saturating_add(lease_ms);
        if lease_ms <= 0 {
            self.stop_all();
        }
    }

    pub fn count_loans(&self) -> usize {
        self.loans.len()
    }

    pub fn find(&self, id: LoanId) -> Option<&Loan> {
        self.loans.get(&id)
    }

    pub fn lend(&mut self, id: LoanId, terms: Terms) {
        let mut loan = Loan::new(id, terms, self.now_ms);
        loan.is_stopped = self.now_ms >= self.expires_ms;
        self.loans.insert(id, loan);
    }

    pub fn recall(&mut self, id: LoanId) -> Option<Recalled> {
        let loan = self.loans.remove(&id)?;
        self.totals.held_bytes.fetch_sub(loan.held_bytes(), Relaxed);
        Some(loan.recall())
    }

    /// Calls `change` with a loan, and has the next `end_turn` see to it.
    pub fn change<T>(&mut self, id: LoanId, change: impl FnOnce(&mut Loan) -> T) -> Option<T> {
        let loan = self.loans.get_mut(&id)?;
        if !mem::replace(&mut loan.is_dirty, true) {
            self.dirty.push(id);
            self.is_due.store(true, Relaxed);
        }
        Some(self.totals.count(loan, change))
    }

    /// A batch that Python has validated. Returns its base offset and last index.
    pub fn append(&mut self, id: LoanId, data: BytesMut, is_checked: bool) -> Option<(i64, i64)> {
        let header = Header::parse(&data).filter(|_| self.totals.has_room())?;
        let now_ms = self.now_ms;
        self.change(id, |loan| {
            let is_leader = matches!(loan.terms.role, Role::Leader(_));
            (is_leader && loan.may_append(&header, data.len(), is_checked))
                .then(|| (loan.append(header, data, now_ms), loan.terms.last_index))
        })?
    }

    /// False: it is Python's.
    pub fn accept_append(&mut self, id: LoanId, link: SocketId, append: Append) -> bool {
        let now_ms = self.now_ms;
        self.totals.has_room()
            && self.change(id, |loan| loan.accept(link, append, now_ms)) == Some(true)
    }

    /// False: Python has to see it, too.
    pub fn record_reply(&mut self, id: LoanId, link: SocketId, reply: Reply) -> bool {
        self.change(id, |loan| loan.record_reply(link, reply)) == Some(true)
    }

    /// For a consumer: see `Loan::read`.
    pub fn read(&mut self, id: LoanId, query: Query) -> Option<End> {
        self.loans.get_mut(&id)?.read(query, self.now_ms)
    }

    pub fn end_write(&mut self, ended: EndedWrite, outputs: &mut dyn Outputs) {
        let is_own = self.change(ended.loan, |loan| {
            match ended.failure {
                None => loan.record_sync(),
                Some(_) => loan.is_stopped = true,
            }
            ended.failure.is_none()
        });
        if is_own != Some(true) {
            self.ended_writes.push(ended);
            outputs.wake_python();
        }
    }

    pub fn take_progress(&mut self) -> Vec<Progress> {
        self.loans
            .values_mut()
            .filter_map(Loan::take_progress)
            .collect()
    }

    /// Of one loan; None unless more entries have settled.
    pub fn take_report(&mut self, id: LoanId) -> Option<Report> {
        self.take_report_if(id, Loan::has_settled_more)
    }

    fn take_report_if(&mut self, id: LoanId, is_due: impl Fn(&Loan) -> bool) -> Option<Report> {
        let loan = self.loans.get_mut(&id).filter(|loan| is_due(loan))?;
        Some(self.totals.count(loan, |it| it.take_report(self.now_ms)))
    }

    /// Of all loans with news, or only of those that Python waits for.
    pub fn take_reports(&mut self, of_all: bool) -> Vec<Report> {
        let (mut ids, now_ms) = (mem::take(&mut self.urgent), self.now_ms);
        if of_all {
            ids = self.loans.keys().copied().collect();
            for loan in self.loans.values_mut() {
                (self.totals).count(loan, |it| it.recent.evict(it.terms.segment.size, now_ms));
            }
        }
        ids.sort_unstable();
        ids.dedup();
        let is_due = |loan: &Loan| loan.has_news || loan.must_end(now_ms);
        let reports = ids
            .into_iter()
            .filter_map(|id| self.take_report_if(id, is_due));
        reports.collect()
    }

    /// All inputs since the last call share one write for each log and one append for each
    /// follower. Returns the batches to acknowledge.
    pub fn end_turn(&mut self, outputs: &mut dyn Outputs) -> Vec<Ticket> {
        let mut replies: BTreeMap<SocketId, Vec<(Bytes, Reply)>> = BTreeMap::new();
        let mut tickets = Vec::new();
        self.is_due.store(false, Relaxed);
        for id in self.dirty.drain(..) {
            let Some(loan) = self.loans.get_mut(&id) else {
                continue;
            };
            loan.is_dirty = false;
            if loan.is_stopped {
                continue;
            }
            loan.replicate(|link, frame| outputs.send(link, frame));
            if let Some(write) = loan.take_write(self.now_ms) {
                outputs.write(write);
            }
            (loan.take_consumers().into_iter()).for_each(|socket| outputs.resume(socket));
            loan.recent.evict(loan.terms.segment.size, self.now_ms);
            if let Some((link, reply)) = loan.take_reply() {
                let group = loan.terms.group.clone();
                replies.entry(link).or_default().push((group, reply));
            }
            tickets.extend(std::iter::from_fn(|| loan.take_waiter()).map(|it| it.ticket));
            self.totals.count(loan, Loan::summarize);
            if loan.is_report_urgent() {
                loan.is_watched = false;
                self.urgent.push(id);
                outputs.wake_python();
            }
        }
        for (link, replies) in replies {
            outputs.send(link, rpc::encode_replies(&replies));
        }
        tickets
    }
}
