//! The class `Allowance`.

#![forbid(unsafe_code)]

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use pyo3::prelude::*;

use crate::lending::allowance;

#[pyclass(frozen)]
pub struct Allowance(pub Arc<allowance::Allowance>);

#[pymethods]
impl Allowance {
    #[new]
    fn new() -> Self {
        Self(Arc::default())
    }

    #[getter]
    fn used(&self) -> i64 {
        self.0.used.load(Relaxed)
    }

    fn set_limit(&self, limit: i64) {
        self.0.limit.store(limit, Relaxed);
    }
}
