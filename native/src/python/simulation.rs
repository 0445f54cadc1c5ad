//! The class `Simulation`: the deciding part alone. Its caller is the clock, network and disk.

#![forbid(unsafe_code)]

use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::{Bytes, BytesMut};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::borrower::{Borrower, Driver};
use super::values::{copy, read_grant};
use crate::io::engine::lock;
use crate::lending::terms::{LoanId, Recalled, SocketId, Terms};
use crate::lending::writes::{Failure, Write};
use crate::lending::{self, EndedWrite, Lock, Verdict};
use crate::wire::produce;

struct Simulated {
    borrower: Mutex<lending::Borrower>,
    monotonic_ms: Py<PyAny>,
}

impl Simulated {
    fn now(&self, py: Python) -> PyResult<MutexGuard<'_, lending::Borrower>> {
        let now_ms = self.monotonic_ms.call0(py)?.extract(py)?;
        let mut borrower = lock(&self.borrower);
        borrower.advance_clock(now_ms);
        Ok(borrower)
    }
}

impl Lock for Simulated {
    fn lock<T>(&self, input: impl FnOnce(&mut lending::Borrower) -> T) -> T {
        input(&mut lock(&self.borrower))
    }
}

impl Driver for Simulated {
    fn call(&self, py: Python, input: &mut dyn FnMut(&mut lending::Borrower)) -> PyResult<()> {
        input(&mut *self.now(py)?);
        Ok(())
    }

    fn lend(&self, py: Python, terms: Terms, _: i32) -> PyResult<LoanId> {
        Ok(self.now(py)?.lend(terms))
    }

    fn recall(&self, py: Python, loan: LoanId) -> PyResult<Option<Recalled>> {
        Ok(self.now(py)?.recall(loan))
    }

    fn end_turn(&self, py: Python) -> PyResult<()> {
        self.now(py)?.end_turn();
        Ok(())
    }
}

/// The high watermark, and batches.
type Read = (i64, Vec<Py<PyBytes>>);
type Sends = Vec<(SocketId, Py<PyBytes>)>;

#[pyclass(frozen, get_all)]
struct SegmentWrite {
    loan: LoanId,
    reserve: (u64, u64),
    position: u64,
    batches: Vec<Py<PyBytes>>,
    zeros: u64,
    block_bytes: Option<u64>,
}

impl SegmentWrite {
    fn new(py: Python, write: &Write) -> Self {
        Self {
            loan: write.loan,
            reserve: (write.reserve.start, write.reserve.end),
            position: write.position,
            batches: write.batches.iter().map(|it| copy(py, it)).collect(),
            zeros: write.padding.end - write.padding.start,
            block_bytes: write.block_bytes,
        }
    }
}

#[pyclass(frozen, extends = Borrower)]
pub struct Simulation(Arc<Simulated>);

#[pymethods]
impl Simulation {
    #[new]
    fn new(monotonic_ms: Py<PyAny>) -> PyClassInitializer<Self> {
        let simulated = Arc::new(Simulated {
            borrower: Mutex::default(),
            monotonic_ms,
        });
        PyClassInitializer::from(Borrower(simulated.clone())).add_subclass(Self(simulated))
    }

    fn add_client(&self) -> SocketId {
        self.0.lock(|borrower| borrower.add_client())
    }

    fn add_link(&self) -> SocketId {
        self.0.lock(|borrower| borrower.take_id())
    }

    fn produce(
        &self,
        client: SocketId,
        frame: &[u8],
        grant: &Bound<PyAny>,
        wall_ms: i64,
    ) -> PyResult<bool> {
        let granted = read_grant(grant)?;
        let Some(request) = produce::parse(frame, &granted, wall_ms) else {
            return Ok(false);
        };
        let mut borrower = self.0.now(grant.py())?;
        let verdict = borrower.produce(client, &request, &mut BytesMut::from(frame), frame.len());
        Ok(verdict == Verdict::Taken)
    }

    fn read(&self, py: Python, loan: LoanId, offset: i64, limit: usize) -> PyResult<Option<Read>> {
        let end = self.0.now(py)?.read(loan, 0, offset, Some(limit));
        Ok(end.map(|end| {
            let batches = end.batches.iter().map(|(_, data, _)| copy(py, data));
            (end.high_watermark, batches.collect())
        }))
    }

    fn receive(&self, py: Python, link: SocketId, frame: &[u8]) -> PyResult<bool> {
        drop(self.0.now(py)?);
        let frame = Bytes::copy_from_slice(frame);
        Ok(lending::offer_frame(&*self.0, link, &frame))
    }

    fn end_write(
        &self,
        py: Python,
        loan: LoanId,
        write_errno: i32,
        sync_errno: i32,
    ) -> PyResult<()> {
        let failure = match (write_errno, sync_errno) {
            (0, 0) => None,
            (0, number) => Some(Failure::Sync(number)),
            (number, _) => Some(Failure::Write(number)),
        };
        self.0.now(py)?.end_write(EndedWrite {
            loan,
            failure,
            sync_ms: 0,
        });
        Ok(())
    }

    fn take_outputs(&self, py: Python) -> (Sends, Vec<SegmentWrite>, bool) {
        let outputs = self.0.lock(|borrower| mem::take(&mut borrower.outputs));
        let sends = outputs.sends.iter();
        let sends = sends.map(|(socket, pieces)| (*socket, copy(py, &pieces.concat())));
        let writes = outputs.writes.iter().map(|it| SegmentWrite::new(py, it));
        (sends.collect(), writes.collect(), outputs.wakes_python)
    }
}
