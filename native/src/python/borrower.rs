//! The class `Borrower`: what a replica calls, in a broker and in the simulator alike.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyKeyError;
use pyo3::prelude::*;

use super::Contiguous;
use super::values::{Recalled, Report, read_terms, unpack_ended_write};
use crate::lending;
use crate::lending::terms::{self, LoanId, SocketId, Terms, Ticket};
use crate::wire::batch::Header;
use crate::wire::rpc::{Append, AppendHead, Reply};

/// Has the deciding part, and carries out its outputs.
pub trait Driver: Send + Sync {
    fn call(&self, py: Python, input: &mut dyn FnMut(&mut lending::Borrower)) -> PyResult<()>;
    fn lend(&self, py: Python, terms: Terms, handle: i32) -> PyResult<LoanId>;
    fn recall(&self, py: Python, loan: LoanId) -> PyResult<Option<terms::Recalled>>;
    fn end_turn(&self, py: Python) -> PyResult<()>;
}

#[pyclass(frozen, subclass)]
pub struct Borrower(pub Arc<dyn Driver>);

impl Borrower {
    fn with<T>(&self, py: Python, input: impl FnOnce(&mut lending::Borrower) -> T) -> PyResult<T> {
        let (mut input, mut result) = (Some(input), None);
        self.0.call(py, &mut |borrower| {
            result = input.take().map(|input| input(borrower));
        })?;
        Ok(result.expect("a driver calls once"))
    }
}

#[pymethods]
impl Borrower {
    fn renew(&self, py: Python, lease_ms: i64) -> PyResult<()> {
        self.with(py, |borrower| borrower.renew(lease_ms))
    }

    fn lend(&self, terms: &Bound<PyAny>) -> PyResult<LoanId> {
        let (read, handle) = read_terms(terms)?;
        self.0.lend(terms.py(), read, handle)
    }

    fn recall(&self, py: Python, loan: LoanId) -> PyResult<Recalled> {
        let recalled = self.0.recall(py, loan)?;
        Recalled::new(py, recalled.ok_or_else(|| PyKeyError::new_err(loan))?)
    }

    fn resume_writes(&self, py: Python, loan: LoanId, allocated: u64) -> PyResult<()> {
        self.with(py, |borrower| {
            borrower.change(loan, |it| it.resume_writes(allocated));
        })
    }

    fn advise(
        &self,
        py: Python,
        loan: LoanId,
        keeps_batches: bool,
        is_direct: bool,
    ) -> PyResult<()> {
        self.with(py, |borrower| {
            borrower.change(loan, |it| {
                it.keeps_batches = keeps_batches;
                it.write_directly(is_direct);
            });
        })
    }

    fn watch(&self, py: Python, loan: LoanId) -> PyResult<()> {
        self.with(py, |borrower| {
            borrower.change(loan, |it| it.is_watched = true);
        })
    }

    fn append(
        &self,
        py: Python,
        loan: LoanId,
        batch: PyBuffer<u8>,
        is_checked: bool,
    ) -> PyResult<Option<(i64, i64)>> {
        let batch = BytesMut::from(Contiguous::new(batch)?.as_slice());
        self.with(py, |borrower| borrower.append(loan, batch, is_checked))
    }

    fn accept_append(
        &self,
        py: Python,
        loan: LoanId,
        link: SocketId,
        head: (i64, i64, i64, i64),
        entries: Vec<PyBuffer<u8>>,
    ) -> PyResult<bool> {
        let (term, prev_index, prev_term, commit) = head;
        let head = AppendHead {
            term,
            prev_index,
            prev_term,
            commit,
        };
        let mut verified = Vec::new();
        for entry in entries {
            let entry = Contiguous::new(entry)?;
            let Some(header) = Header::verify(entry.as_slice()) else {
                return Ok(false);
            };
            verified.push((header, Bytes::copy_from_slice(entry.as_slice())));
        }
        let entries = verified;
        self.with(py, |it| {
            it.accept_append(loan, link, Append { head, entries })
        })
    }

    fn learn_commit(&self, py: Python, loan: LoanId, index: i64) -> PyResult<()> {
        self.with(py, |borrower| {
            borrower.change(loan, |it| it.learn_commit(index));
        })
    }

    fn record_reply(
        &self,
        py: Python,
        loan: LoanId,
        link: SocketId,
        reply: (i64, i64, i64),
    ) -> PyResult<bool> {
        let (term, received, matched) = reply;
        let reply = Reply {
            term,
            received,
            matched,
        };
        self.with(py, |borrower| {
            borrower.change(loan, |it| it.record_reply(link, reply)) == Some(true)
        })
    }

    fn answer(&self, py: Python, ticket: Ticket, error_code: i16) -> PyResult<()> {
        self.with(py, |borrower| borrower.answer(ticket, error_code))?;
        self.end_turn(py)
    }

    fn revoke(&self, py: Python, client: SocketId) -> PyResult<()> {
        self.with(py, |borrower| borrower.revoke(client))?;
        self.end_turn(py)
    }

    fn end_turn(&self, py: Python) -> PyResult<()> {
        self.0.end_turn(py)
    }

    fn take_report(&self, py: Python, loan: LoanId) -> PyResult<Option<Report>> {
        let report = self.with(py, |borrower| borrower.take_report(loan))?;
        report.map(|it| Report::new(py, it)).transpose()
    }

    fn take_reports(&self, py: Python, of_all: bool) -> PyResult<Vec<Report>> {
        let reports = self.with(py, |borrower| borrower.take_reports(of_all))?;
        reports.into_iter().map(|it| Report::new(py, it)).collect()
    }

    fn take_ended_writes(&self, py: Python) -> PyResult<Vec<(LoanId, i32, i32, u64)>> {
        let ended = self.with(py, |borrower| borrower.take_ended_writes())?;
        Ok(ended.into_iter().map(unpack_ended_write).collect())
    }
}
