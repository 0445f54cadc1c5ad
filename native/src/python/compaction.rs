//! The class `Compactor`. Its methods release Python's interpreter lock.

use std::cell::Cell;

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use super::Contiguous;
use super::results::copy;
use crate::compaction::{self, Decode, Malformed};

#[derive(FromPyObject)]
struct Rules {
    wall_ms: i64,
    delete_retention_ms: i64,
    start_offset: i64,
    held_by_all: i64,
}

#[pyclass]
pub struct Compactor {
    core: compaction::Compactor,
    decode: Py<PyAny>,
}

#[pymethods]
impl Compactor {
    #[new]
    fn new(
        rules: Rules,
        clean_to: i64,
        map_keys: usize,
        max_producers: usize,
        decode: Py<PyAny>,
    ) -> Self {
        let rules = compaction::Rules {
            wall_ms: rules.wall_ms,
            delete_retention_ms: rules.delete_retention_ms,
            start_offset: rules.start_offset,
            held_by_all: rules.held_by_all,
        };
        let core = compaction::Compactor::new(rules, clean_to, map_keys, max_producers);
        Self { core, decode }
    }

    fn survey(&mut self, py: Python, chunk: PyBuffer<u8>) -> PyResult<()> {
        self.run(py, chunk, compaction::Compactor::survey)
    }

    fn end_survey(&mut self) {
        self.core.transactions.forget_old_producers();
    }

    fn map_keys(&mut self, py: Python, chunk: PyBuffer<u8>) -> PyResult<usize> {
        self.run(py, chunk, compaction::Compactor::map_keys)
    }

    fn rewrite(&mut self, py: Python, chunk: PyBuffer<u8>) -> PyResult<Py<PyBytes>> {
        let output = self.run(py, chunk, compaction::Compactor::rewrite)?;
        Ok(copy(py, &output))
    }

    fn end_segment(&mut self, py: Python) -> (Py<PyBytes>, bool) {
        let (output, has_changed) = self.core.filter.end_segment();
        (copy(py, &output), has_changed)
    }

    fn stop_purging(&mut self) {
        self.core.filter.stop_purging();
    }

    /// Frees the key map, which takes too long for a thread that holds the interpreter lock.
    fn close(&mut self, py: Python) {
        py.detach(|| {
            self.core.keys.clear();
            crate::io::buffers::return_free_memory();
        });
    }

    #[getter]
    fn end_offset(&self) -> i64 {
        self.core.keys.end_offset
    }

    #[getter]
    fn is_map_full(&self) -> bool {
        self.core.keys.is_full
    }

    #[getter]
    fn transactions(&self) -> usize {
        self.core.transactions.count()
    }

    #[getter]
    fn purged_to(&self) -> i64 {
        self.core.filter.purged_to
    }

    #[getter]
    fn next_purge_ms(&self) -> i64 {
        self.core.filter.next_purge_ms
    }

    #[getter]
    fn removed(&self) -> (u64, u64) {
        let filter = &self.core.filter;
        (filter.records_removed, filter.tombstones_removed)
    }
}

impl Compactor {
    /// Runs a step without the interpreter lock. An exception of `decode` replaces its result.
    fn run<T: Send>(
        &mut self,
        py: Python,
        chunk: PyBuffer<u8>,
        step: fn(&mut compaction::Compactor, &[u8], Decode) -> Result<T, Malformed>,
    ) -> PyResult<T> {
        let chunk = Contiguous::new(chunk)?;
        let (core, callback, chunk) = (&mut self.core, &self.decode, chunk.as_slice());
        py.detach(|| {
            let raised = Cell::new(None);
            let decode = |batch: &[u8]| {
                let result = Python::attach(|py| {
                    let plain = callback.call1(py, (PyBytes::new(py, batch),))?;
                    let plain: Option<&[u8]> = plain.extract(py)?;
                    PyResult::Ok(plain.map(Vec::from))
                });
                result.map_err(|error| raised.set(Some(error))).ok()?
            };
            let result = step(core, chunk, &decode);
            if let Some(error) = raised.take() {
                return Err(error);
            }
            result.map_err(|Malformed| PyValueError::new_err("a batch cannot be compacted"))
        })
    }
}
