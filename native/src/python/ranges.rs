//! The walk over a range of stored batches, for any Python thread.

#![forbid(unsafe_code)]

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::{PyByteArray, PyBytes};

use super::Contiguous;
use crate::wire::ranges::{self, Goal, Index};

/// A shorter walk keeps the GIL, because getting it back can take longer than the walk.
const DETACHED_BYTES: u64 = 64 << 10;

type GoalFields = (bool, i64, u64, Option<i64>, bool, bool);
type IndexFields<'py> = (u64, i64, u32, i64, u64, u64, Option<Bound<'py, PyBytes>>);
type Extent = (usize, usize, usize, i64, i64, i32);
type Content = (i64, i64, bool, bool, bool, Vec<usize>);
type Indexed<'py> = (Bound<'py, PyBytes>, usize, u32, i64, u64);

#[pyfunction]
pub fn walk_batches<'py>(
    py: Python<'py>,
    data: PyBuffer<u8>,
    goal: GoalFields,
    index: Option<IndexFields<'py>>,
) -> PyResult<(u8, Extent, Content, Option<Indexed<'py>>)> {
    let buffer = Contiguous::new(data)?;
    let data = buffer.as_slice();
    let goal = Goal {
        verifies: goal.0,
        end_offset: goal.1,
        max_bytes: goal.2,
        before_ms: goal.3,
        lists_producers: goal.4,
        is_foreign: goal.5,
    };
    let mut index = index.as_ref().map(|it| Index {
        position: it.0,
        internals: it.1,
        header_crc: it.2,
        max_timestamp: it.3,
        next_position: it.4,
        interval: it.5,
        stored: it.6.as_ref().map(|stored| stored.as_bytes()),
        built: Vec::new(),
        compared: 0,
    });
    let mut walk = || ranges::walk(data, &goal, index.as_mut());
    let is_long = goal.verifies && goal.max_bytes.min(data.len() as u64) >= DETACHED_BYTES;
    let run = if is_long { py.detach(walk) } else { walk() };
    let indexed = index.map(|it| {
        let built = PyBytes::new(py, &it.built);
        (
            built,
            it.compared,
            it.header_crc,
            it.max_timestamp,
            it.next_position,
        )
    });
    Ok((
        run.stop as u8,
        (
            run.size,
            run.batches,
            run.last_at,
            run.base_offset,
            run.next_offset,
            run.term,
        ),
        (
            run.first_ms,
            run.newest_ms,
            run.has_zstd,
            run.has_transactions,
            run.has_compacted,
            run.notable,
        ),
        indexed,
    ))
}

#[pyfunction]
pub fn drop_empty_batches(
    py: Python<'_>,
    data: PyBuffer<u8>,
) -> PyResult<Option<(Bound<'_, PyBytes>, usize)>> {
    let buffer = Contiguous::new(data)?;
    let data = buffer.as_slice();
    let (parts, last_at) = ranges::find_filled(data)
        .ok_or_else(|| PyValueError::new_err("a batch is invalid or cut short"))?;
    let parts: Vec<_> = parts.into_iter().map(|part| &data[part]).collect();
    let has_empty = parts.iter().map(|part| part.len()).sum::<usize>() < data.len();
    Ok(has_empty.then(|| (PyBytes::new(py, &parts.concat()), last_at)))
}

#[pyfunction]
pub fn rewrite_batches(
    py: Python<'_>,
    data: PyBuffer<u8>,
    term: Option<i32>,
    distance: i64,
) -> PyResult<Bound<'_, PyByteArray>> {
    let buffer = Contiguous::new(data)?;
    let data = buffer.as_slice();
    PyByteArray::new_with(py, data.len(), |copy| {
        let rewrite = || {
            copy.copy_from_slice(data);
            ranges::rewrite(copy, term, distance)
        };
        (py.detach(rewrite)).ok_or_else(|| PyValueError::new_err("a batch is invalid or cut short"))
    })
}
