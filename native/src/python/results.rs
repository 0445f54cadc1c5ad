//! The objects that the extension returns to Python. `quorate_native.pyi` describes their fields.

use bytes::{BufMut, Bytes};
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::lending::spec::{self, EndReason, SocketId};
use crate::lending::{producer_batches, running_writes, subscription, summary, writes::Failure};

/// Moves each value into a Python object.
pub fn wrap_all<T>(py: Python, values: impl Iterator<Item = T>) -> PyResult<Vec<Py<T>>>
where
    T: pyo3::PyClass + Into<PyClassInitializer<T>>,
{
    values.map(|value| Py::new(py, value)).collect()
}

/// Concatenates the pieces.
pub fn join(py: Python, pieces: &[Bytes]) -> PyResult<Py<PyBytes>> {
    let size = pieces.iter().map(Bytes::len).sum();
    let fill = |mut room: &mut [u8]| {
        pieces.iter().for_each(|piece| room.put_slice(piece));
        Ok(())
    };
    Ok(PyBytes::new_with(py, size, fill)?.unbind())
}

pub fn copy(py: Python, bytes: &[u8]) -> Py<PyBytes> {
    PyBytes::new(py, bytes).unbind()
}

#[pyclass(frozen, get_all)]
pub struct Summary {
    records: i64,
    size: u64,
    first_timestamp: i64,
    index_entries: Py<PyBytes>,
    index_position: u64,
    header_crc: u32,
    max_timestamp: i64,
    producers_batches: Option<Py<ProducerBatches>>,
}

#[pyclass]
pub struct ProducerBatches(producer_batches::ProducerBatches);

#[pymethods]
impl ProducerBatches {
    fn extend(&mut self, later: &Self) {
        self.0.extend(&later.0);
    }

    fn may_have_transactions(&self) -> bool {
        self.0.may_have_transactions()
    }

    fn estimate_len(&self) -> usize {
        self.0.estimate_len()
    }

    fn to_list(&self, py: Python) -> Vec<(i64, Py<PyBytes>)> {
        let batches = self.0.list().into_iter();
        batches.map(|(at, data)| (at, copy(py, data))).collect()
    }
}

impl Summary {
    fn new(py: Python, summary: summary::Summary) -> PyResult<Py<Self>> {
        let batches = Some(summary.producers_batches).filter(|it| it.estimate_len() > 0);
        let converted = Self {
            records: summary.records,
            size: summary.size,
            first_timestamp: summary.first_timestamp,
            index_entries: copy(py, &summary.index_entries),
            index_position: summary.index.next_position,
            header_crc: summary.index.header_crc,
            max_timestamp: summary.index.max_timestamp,
            producers_batches: (batches.map(|it| Py::new(py, ProducerBatches(it)))).transpose()?,
        };
        Py::new(py, converted)
    }
}

#[pyclass(frozen, get_all)]
pub struct Report {
    loan: u64,
    summary: Option<Py<Summary>>,
    batches: Vec<Py<PyBytes>>,
    synced_index: i64,
    commit_index: i64,
    received_index: i64,
    progress: Vec<Py<FollowerProgress>>,
    allocated: u64,
    has_appended: bool,
    produced_bytes: u64,
    produced_records: i64,
    has_lagging_follower: bool,
    end_reason: Option<&'static str>,
}

#[pyclass(frozen, get_all)]
pub struct FollowerProgress {
    received: i64,
    matched: i64,
    has_replied: bool,
}

impl Report {
    pub fn new(py: Python, report: spec::Report) -> PyResult<Self> {
        let followers = report.followers.iter().map(|it| FollowerProgress {
            received: it.received,
            matched: it.matched,
            has_replied: it.has_replied,
        });
        Ok(Self {
            loan: report.loan,
            summary: (report.summary.map(|it| Summary::new(py, it))).transpose()?,
            batches: report.batches.iter().map(|it| copy(py, it)).collect(),
            synced_index: report.synced_index,
            commit_index: report.commit_index,
            received_index: report.received_index,
            progress: wrap_all(py, followers)?,
            allocated: report.allocated,
            has_appended: report.has_appended,
            produced_bytes: report.produced_bytes,
            produced_records: report.produced_records,
            has_lagging_follower: report.has_lagging_follower,
            end_reason: report.end_reason.map(|reason| match reason {
                EndReason::Stopped => "stopped",
                EndReason::Stalled => "stalled",
                EndReason::Idle => "idle",
            }),
        })
    }
}

#[pyclass(frozen, get_all)]
pub struct Recalled {
    report: Py<Report>,
    sent_index: i64,
    inflight_bytes: Vec<u64>,
    writing_to: Option<u64>,
    waiters: Vec<Py<Waiter>>,
}

impl Recalled {
    pub fn new(py: Python, recalled: spec::Recalled) -> PyResult<Self> {
        let waiters = recalled.waiters.iter().map(|it| Waiter {
            ticket: it.ticket,
            client: it.ticket.client,
            last_index: it.last_index,
            needs_commit: it.needs_commit,
            is_cached: it.is_cached,
            deadline_ms: it.deadline_ms,
        });
        Ok(Self {
            waiters: wrap_all(py, waiters)?,
            report: Py::new(py, Report::new(py, recalled.report)?)?,
            sent_index: recalled.sent_index,
            inflight_bytes: recalled.inflight_bytes,
            writing_to: recalled.writing_to,
        })
    }
}

#[pyclass(frozen)]
pub struct Waiter {
    pub ticket: spec::Ticket,
    #[pyo3(get)]
    client: SocketId,
    #[pyo3(get)]
    last_index: i64,
    #[pyo3(get)]
    needs_commit: bool,
    #[pyo3(get)]
    is_cached: bool,
    #[pyo3(get)]
    deadline_ms: i64,
}

#[pyclass(frozen, get_all)]
pub struct EndedWrite {
    pub id: u64,
    pub write_errno: i32,
    pub sync_errno: i32,
    pub sync_ms: u128,
}

impl From<running_writes::EndedWrite> for EndedWrite {
    fn from(ended: running_writes::EndedWrite) -> Self {
        let (write_errno, sync_errno) = match ended.failure {
            None => (0, 0),
            Some(Failure::Write(number)) => (number, 0),
            Some(Failure::Sync(number)) => (0, number),
        };
        Self {
            id: ended.loan,
            write_errno,
            sync_errno,
            sync_ms: ended.sync_ms.into(),
        }
    }
}

#[pyclass(frozen, get_all)]
pub struct Frame {
    socket: SocketId,
    data: Py<PyBytes>,
}

impl Frame {
    pub fn new(py: Python, socket: SocketId, data: &[u8]) -> Self {
        let data = copy(py, data);
        Self { socket, data }
    }
}

#[pyclass(frozen, get_all)]
pub struct Session {
    id: i32,
    epoch: i32,
    partitions: Vec<Py<SessionPartition>>,
}

#[pyclass(frozen, get_all)]
pub struct SessionPartition {
    topic: usize,
    partition: i32,
    leader_epoch: i32,
    offset: i64,
    max_bytes: i32,
    high_watermark: i64,
    start_offset: i64,
}

impl Session {
    pub fn new(py: Python, session: &subscription::Session) -> PyResult<Py<Self>> {
        let describe = |member: &subscription::Member| {
            let &((topic, partition), wanted, (high_watermark, start_offset)) = member;
            SessionPartition {
                topic,
                partition,
                leader_epoch: wanted.leader_epoch,
                offset: wanted.offset,
                max_bytes: wanted.max_bytes,
                high_watermark,
                start_offset,
            }
        };
        let converted = Self {
            id: session.id,
            epoch: session.epoch,
            partitions: wrap_all(py, session.members.iter().map(describe))?,
        };
        Py::new(py, converted)
    }
}
