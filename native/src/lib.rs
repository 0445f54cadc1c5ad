//! The Python module `quorate_native`; `quorate_native.pyi` describes it.
//!
//! All unsafe code of the extension is in this file: it borrows Python's buffers and files.

mod appends;
mod records;

use std::io::IoSlice;
use std::num::NonZeroUsize;
use std::os::fd::{AsRawFd, BorrowedFd, RawFd};

use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use appends::{Append, Outcome, Pool};

#[pymodule]
mod quorate_native {
    /// Raised with every change of a signature or a meaning: the broker uses only its own.
    #[pymodule_export]
    const INTERFACE: u32 = 1;

    #[pymodule_export]
    use super::{Appender, skip_records};
}

/// A Python buffer in one piece. While it exists, Python neither frees nor resizes the memory.
struct Contiguous(PyBuffer<u8>);

impl Contiguous {
    fn new(buffer: PyBuffer<u8>) -> PyResult<Self> {
        if !buffer.is_c_contiguous() {
            return Err(PyValueError::new_err("the buffer is not contiguous"));
        }
        Ok(Self(buffer))
    }

    fn as_slice(&self) -> &[u8] {
        match self.0.len_bytes() {
            0 => &[],
            // SAFETY: the memory is contiguous and lives as long as `self`. Callers do not write
            // to a batch while it is checked, or after they have appended it to a log.
            size => unsafe { std::slice::from_raw_parts(self.0.buf_ptr().cast(), size) },
        }
    }
}

#[pyfunction]
fn skip_records(
    chunk: PyBuffer<u8>,
    at: usize,
    index: i64,
    until: i64,
) -> PyResult<(usize, i64, i64, i64, bool)> {
    let seen = records::skip(Contiguous::new(chunk)?.as_slice(), at, index, until);
    Ok((
        seen.at,
        seen.index,
        seen.least_delta,
        seen.greatest_delta,
        seen.has_keyless,
    ))
}

struct BorrowedAppend {
    handle: RawFd,
    position: u64,
    buffers: Vec<Contiguous>,
}

impl Append for BorrowedAppend {
    fn file(&self) -> BorrowedFd<'_> {
        // SAFETY: it is not negative, and a log closes no file while a job of it runs.
        unsafe { BorrowedFd::borrow_raw(self.handle) }
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn slices(&self) -> Vec<IoSlice<'_>> {
        let buffers = self.buffers.iter();
        buffers.map(|each| IoSlice::new(each.as_slice())).collect()
    }
}

#[pyclass]
struct Appender(Option<Pool<BorrowedAppend>>);

impl Appender {
    fn pool(&mut self) -> PyResult<&mut Pool<BorrowedAppend>> {
        let closed = || PyValueError::new_err("the appender is closed");
        self.0.as_mut().ok_or_else(closed)
    }
}

#[pymethods]
impl Appender {
    #[new]
    fn new(threads: NonZeroUsize) -> PyResult<Self> {
        Ok(Self(Some(Pool::new(threads.get())?)))
    }

    fn fileno(&mut self) -> PyResult<RawFd> {
        Ok(self.pool()?.event().as_raw_fd())
    }

    fn start(
        &mut self,
        token: u64,
        handle: RawFd,
        buffers: Vec<PyBuffer<u8>>,
        position: u64,
    ) -> PyResult<()> {
        if handle < 0 {
            return Err(PyValueError::new_err(format!("{handle} is no open file")));
        }
        let buffers = buffers.into_iter().map(Contiguous::new);
        let append = BorrowedAppend {
            handle,
            position,
            buffers: buffers.collect::<PyResult<_>>()?,
        };
        self.pool()?.start(token, append);
        Ok(())
    }

    fn resize(&mut self, threads: NonZeroUsize) -> PyResult<()> {
        self.pool()?.resize(threads.get());
        Ok(())
    }

    fn take_ended(&mut self) -> PyResult<Vec<(u64, i32, i32, u128)>> {
        let ended = self.pool()?.take_ended().into_iter().map(|each| {
            drop(each.append);
            let (write_errno, sync_errno) = match each.outcome {
                Outcome::Synced => (0, 0),
                Outcome::WriteFailed(error) => (error.raw_os_error(), 0),
                Outcome::SyncFailed(error) => (0, error.raw_os_error()),
            };
            let sync_ms = each.sync_time.as_millis();
            (each.token, write_errno, sync_errno, sync_ms)
        });
        Ok(ended.collect())
    }

    fn list_syncs(&mut self) -> PyResult<Vec<(u64, u128)>> {
        let syncs = self.pool()?.list_syncs().into_iter();
        Ok(syncs
            .map(|(token, time)| (token, time.as_millis()))
            .collect())
    }

    /// The threads never take the interpreter lock, so waiting for them cannot deadlock.
    fn close(&mut self) {
        self.0 = None;
    }
}
