//! The deciding part of the data path: all loans and lent connections of one broker.
//!
//! It does no input or output and reads no clock. Inputs are calls; `end_turn` leaves in `outputs`
//! what they made due. `crate::io` drives it with threads, and the simulator by hand.

#![forbid(unsafe_code)]

mod clients;
mod loan;
mod recent;
pub mod subscription;
pub mod summary;
pub mod terms;
pub mod writes;

use std::collections::{BTreeMap, HashMap};
use std::mem;

use bytes::{Buf, Bytes, BytesMut};

use crate::wire::batch::Header;
use crate::wire::fields::TopicId;
use crate::wire::produce::{Batch, Offsets, Request, Response};
use crate::wire::rpc::{self, Append, Frame, Reply};
use clients::Client;
use loan::Loan;
use subscription::End;
use terms::{LoanId, Recalled, Report, Role, SocketId, Terms, Ticket, Waiter};
use writes::{Failure, Write};

/// Of all loans. Beyond it Python takes over, with its own limits.
const MAX_HELD_BYTES: u64 = 128 << 20;

#[derive(Default)]
pub struct Outputs {
    /// Whole frames, each in pieces.
    pub sends: Vec<(SocketId, Vec<Bytes>)>,
    pub writes: Vec<Write>,
    /// Clients that can be read again, or given back.
    pub resumed: Vec<SocketId>,
    pub wakes_python: bool,
}

/// A write that has failed, or has outlived its loan.
pub struct EndedWrite {
    pub loan: LoanId,
    pub failure: Option<Failure>,
    pub sync_ms: u64,
}

#[derive(PartialEq, Eq)]
pub enum Verdict {
    Taken,
    /// Offer it again when the client is in `Outputs::resumed`.
    Later,
    /// It is Python's, and so is the connection.
    Refused,
}

#[derive(Default)]
pub struct Borrower {
    loans: BTreeMap<LoanId, Loan>,
    by_group: HashMap<Bytes, LoanId>,
    /// Those that lead.
    by_partition: HashMap<(TopicId, i32), LoanId>,
    clients: HashMap<SocketId, Client>,
    dirty: Vec<LoanId>,
    urgent: Vec<LoanId>,
    ended_writes: Vec<EndedWrite>,
    held_bytes: u64,
    /// Of all entries so far.
    appended_bytes: u64,
    /// Of the records in responses, until Python takes the number.
    pub fetched_bytes: u64,
    /// All loans stop at this time.
    expires_ms: i64,
    last_id: u64,
    now_ms: i64,
    pub outputs: Outputs,
}

impl Borrower {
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

    pub fn take_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    // -- Python's calls

    /// A loan that has stopped stays so.
    pub fn renew(&mut self, lease_ms: i64) {
        self.expires_ms = self.now_ms.saturating_add(lease_ms);
        if lease_ms <= 0 {
            self.stop_all();
        }
    }

    pub fn lend(&mut self, terms: Terms) -> LoanId {
        let id = self.take_id();
        self.by_group.insert(terms.group.clone(), id);
        if let Role::Leader(leader) = &terms.role {
            (self.by_partition).insert((leader.topic, leader.partition), id);
        }
        let mut loan = Loan::new(id, terms, self.now_ms);
        loan.is_stopped = self.now_ms >= self.expires_ms;
        self.loans.insert(id, loan);
        id
    }

    pub fn recall(&mut self, id: LoanId) -> Option<Recalled> {
        let loan = self.loans.remove(&id)?;
        self.by_group.remove(&loan.terms.group);
        if let Role::Leader(leader) = &loan.terms.role {
            self.by_partition.remove(&(leader.topic, leader.partition));
        }
        self.held_bytes -= loan.held_bytes();
        Some(loan.recall())
    }

    /// Calls `change` with a loan, and has the next `end_turn` see to it.
    pub fn change<T>(&mut self, id: LoanId, change: impl FnOnce(&mut Loan) -> T) -> Option<T> {
        let loan = self.loans.get_mut(&id)?;
        if !mem::replace(&mut loan.is_dirty, true) {
            self.dirty.push(id);
        }
        let size = loan.terms.segment.size;
        loan.recent.serial = self.appended_bytes;
        let result = count_held(&mut self.held_bytes, loan, change);
        self.appended_bytes += loan.terms.segment.size - size;
        Some(result)
    }

    /// A batch that Python has validated. Returns its base offset and last index.
    pub fn append(&mut self, id: LoanId, data: BytesMut, is_checked: bool) -> Option<(i64, i64)> {
        let header = Header::parse(&data).filter(|_| self.held_bytes < MAX_HELD_BYTES)?;
        let now_ms = self.now_ms;
        self.change(id, |loan| {
            let is_leader = matches!(loan.terms.role, Role::Leader(_));
            (is_leader && loan.may_append(&header, data.len(), is_checked))
                .then(|| (loan.append(header, data, now_ms), loan.terms.last_index))
        })?
    }

    /// The result of a waiter: one of a loan's own, or one that a recall gave to Python.
    pub fn answer(&mut self, (socket, request, batch): Ticket, error_code: i16) {
        let Some(client) = self.clients.get_mut(&socket) else {
            return;
        };
        let responses = client.answer(request, batch, error_code);
        if !responses.is_empty() {
            self.outputs.sends.push((socket, responses));
        }
        let may_go_on = match client.is_revoked {
            true => client.is_idle(),
            false => !client.is_full() && mem::take(&mut client.is_paused),
        };
        if may_go_on {
            self.outputs.resumed.push(socket);
        }
    }

    /// Of one loan; None unless more entries have settled.
    pub fn take_report(&mut self, id: LoanId) -> Option<Report> {
        self.take_report_if(id, Loan::has_settled_more)
    }

    fn take_report_if(&mut self, id: LoanId, is_due: impl Fn(&Loan) -> bool) -> Option<Report> {
        let now_ms = self.now_ms;
        let loan = self.loans.get_mut(&id).filter(|loan| is_due(loan))?;
        Some(count_held(&mut self.held_bytes, loan, |it| {
            it.take_report(now_ms)
        }))
    }

    /// Of all loans with news, or only of those that Python waits for.
    pub fn take_reports(&mut self, of_all: bool) -> Vec<Report> {
        let mut ids = mem::take(&mut self.urgent);
        if of_all {
            ids = self.loans.keys().copied().collect();
            for loan in self.loans.values_mut() {
                loan.recent.serial = self.appended_bytes;
                loan.recent.evict(loan.terms.segment.size, self.now_ms);
            }
        }
        ids.sort_unstable();
        ids.dedup();
        let now_ms = self.now_ms;
        let is_due = |loan: &Loan| loan.has_news || loan.must_end(now_ms);
        let reports = ids
            .into_iter()
            .filter_map(|id| self.take_report_if(id, is_due));
        reports.collect()
    }

    pub fn take_ended_writes(&mut self) -> Vec<EndedWrite> {
        mem::take(&mut self.ended_writes)
    }

    // -- clients

    pub fn add_client(&mut self) -> SocketId {
        let id = self.take_id();
        self.clients.insert(id, Client::default());
        id
    }

    pub fn revoke(&mut self, socket: SocketId) {
        if let Some(client) = self.clients.get_mut(&socket) {
            client.is_revoked = true;
            self.outputs.resumed.push(socket);
        }
    }

    pub fn is_revoked(&self, socket: SocketId) -> bool {
        self.clients.get(&socket).is_none_or(|it| it.is_revoked)
    }

    /// Whether all its requests are answered.
    pub fn is_idle(&self, socket: SocketId) -> bool {
        self.clients.get(&socket).is_none_or(Client::is_idle)
    }

    /// Returns the number of its requests. Their batches stay appended.
    pub fn remove_client(&mut self, socket: SocketId) -> u64 {
        (self.clients.remove(&socket)).map_or(0, |client| client.count_requests())
    }

    /// Appends all batches of a request, or none. If so, its `size` bytes leave `received`.
    pub fn produce(
        &mut self,
        socket: SocketId,
        request: &Request,
        received: &mut BytesMut,
        size: usize,
    ) -> Verdict {
        let loans = self.find_loans(request);
        let Some(client) = self.clients.get_mut(&socket).filter(|it| !it.is_revoked) else {
            return Verdict::Refused;
        };
        if client.is_full() {
            client.is_paused = true;
            return Verdict::Later;
        }
        let Some(loans) = loans else {
            return Verdict::Refused;
        };
        let (number, now_ms) = (client.count_requests(), self.now_ms);
        let (mut frame, mut at) = (received.split_to(size), 0);
        let mut offsets = Vec::with_capacity(loans.len());
        for (batch, (id, log_start)) in request.batches.iter().zip(loans) {
            frame.advance(batch.place.start - at);
            let data = frame.split_to(batch.place.len());
            at = batch.place.end;
            self.change(id, |loan| {
                loan.count_produced(data.len(), batch.header.count);
                let base = loan.append(batch.header, data, now_ms);
                loan.add_waiter(Waiter {
                    ticket: (socket, number, offsets.len()),
                    last_index: loan.terms.last_index,
                    needs_commit: request.acks == -1,
                    deadline_ms: now_ms + i64::from(request.timeout_ms),
                });
                offsets.push(Offsets { base, log_start });
            });
        }
        if let Some(client) = self.clients.get_mut(&socket) {
            client.add(Response::new(request, &offsets), offsets.len(), size);
        }
        Verdict::Taken
    }

    /// By batch: its loan and that log's start offset. None unless each takes its batch.
    fn find_loans(&self, request: &Request) -> Option<Vec<(LoanId, i64)>> {
        let find = |batch: &Batch| {
            let id = *self.by_partition.get(&(batch.topic, batch.partition))?;
            let loan = self.loans.get(&id)?;
            let Role::Leader(leader) = &loan.terms.role else {
                return None;
            };
            // A stalled loan gives its waiters to Python, which has their time-outs.
            let is_patient = i64::from(request.timeout_ms) >= 2 * loan.terms.limits.stall_ms;
            let is_taken = (request.acks != -1 || leader.takes_acks_all)
                && (request.acks == 0 || is_patient)
                && loan.may_append(&batch.header, batch.place.len(), false);
            is_taken.then_some((id, leader.start_offset))
        };
        let found: Vec<_> = request.batches.iter().map(find).collect::<Option<_>>()?;
        let mut distinct = found.clone();
        distinct.sort_unstable();
        distinct.dedup();
        (distinct.len() == found.len() && self.held_bytes < MAX_HELD_BYTES).then_some(found)
    }

    /// For a consumer: see `Loan::read`.
    pub fn read(
        &mut self,
        id: LoanId,
        socket: SocketId,
        offset: i64,
        limit: Option<usize>,
    ) -> Option<End> {
        self.loans
            .get_mut(&id)?
            .read(socket, offset, limit, self.now_ms)
    }

    /// Sends the response to a Fetch with so many bytes of records. False: it is revoked.
    pub fn respond(&mut self, socket: SocketId, frame: Vec<Bytes>, records: usize) -> bool {
        let Some(client) = self.clients.get_mut(&socket).filter(|it| !it.is_revoked) else {
            return false;
        };
        client.count_response();
        self.fetched_bytes += records as u64;
        self.outputs.sends.push((socket, frame));
        true
    }

    // -- other brokers

    fn find_group(&self, group: &[u8]) -> Option<LoanId> {
        self.by_group.get(group).copied()
    }

    /// False: it is Python's.
    pub fn accept_append(&mut self, id: LoanId, link: SocketId, append: Append) -> bool {
        let now_ms = self.now_ms;
        self.held_bytes < MAX_HELD_BYTES
            && self.change(id, |loan| loan.accept(link, append, now_ms)) == Some(true)
    }

    /// False: Python has to see them, too. A reply may be recorded twice.
    fn record_replies(&mut self, link: SocketId, replies: &[(&[u8], Reply)]) -> bool {
        let mut are_recorded = true;
        for &(group, reply) in replies {
            let found = self.find_group(group);
            let is_recorded =
                found.and_then(|id| self.change(id, |it| it.record_reply(link, reply)));
            are_recorded &= is_recorded == Some(true);
        }
        are_recorded
    }

    // -- the disk

    pub fn end_write(&mut self, ended: EndedWrite) {
        let is_own = self.change(ended.loan, |loan| {
            match ended.failure {
                None => loan.record_sync(),
                Some(_) => loan.is_stopped = true,
            }
            ended.failure.is_none()
        });
        if is_own != Some(true) {
            self.ended_writes.push(ended);
            self.outputs.wakes_python = true;
        }
    }

    // -- outputs

    /// All inputs since the last call share one write for each log and one append for each follower.
    pub fn end_turn(&mut self) {
        let mut replies: BTreeMap<SocketId, Vec<(Bytes, Reply)>> = BTreeMap::new();
        let mut tickets = Vec::new();
        for id in self.dirty.drain(..) {
            let Some(loan) = self.loans.get_mut(&id) else {
                continue;
            };
            loan.is_dirty = false;
            if loan.is_stopped {
                continue;
            }
            loan.replicate(|link, frame| self.outputs.sends.push((link, frame)));
            self.outputs.writes.extend(loan.take_write(self.now_ms));
            self.outputs.resumed.extend(loan.take_consumers());
            loan.recent.evict(loan.terms.segment.size, self.now_ms);
            if let Some((link, reply)) = loan.take_reply() {
                let group = loan.terms.group.clone();
                replies.entry(link).or_default().push((group, reply));
            }
            tickets.extend(std::iter::from_fn(|| loan.take_waiter()).map(|it| it.ticket));
            count_held(&mut self.held_bytes, loan, Loan::summarize);
            if loan.is_report_urgent() {
                loan.is_watched = false;
                self.urgent.push(id);
                self.outputs.wakes_python = true;
            }
        }
        for (link, replies) in replies {
            (self.outputs.sends).push((link, rpc::encode_replies(&replies)));
        }
        for ticket in tickets {
            self.answer(ticket, 0);
        }
    }
}

/// Gives access to a borrower for a moment.
pub trait Lock {
    fn lock<T>(&self, input: impl FnOnce(&mut Borrower) -> T) -> T;
}

/// Whether the borrower has taken all of a frame of another broker; else it is Python's.
/// Checksums are verified while the borrower is not locked.
pub fn offer_frame(borrower: &impl Lock, link: SocketId, whole: &Bytes) -> bool {
    let Some(frame) = Frame::parse(whole) else {
        return false;
    };
    let Some(group) = frame.group() else {
        let replies = frame.read_replies();
        return replies.is_some_and(|all| borrower.lock(|it| it.record_replies(link, &all)));
    };
    let Some(loan) = borrower.lock(|it| it.find_group(group)) else {
        return false;
    };
    let append = frame.read_append();
    append.is_some_and(|append| borrower.lock(|it| it.accept_append(loan, link, append)))
}

/// Keeps the sum of `Loan::held_bytes` up to date.
fn count_held<T>(total: &mut u64, loan: &mut Loan, change: impl FnOnce(&mut Loan) -> T) -> T {
    *total -= loan.held_bytes();
    let result = change(loan);
    *total += loan.held_bytes();
    result
}
