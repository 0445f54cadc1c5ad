//! The objects through which Python and the extension share the work of a transaction.

use pyo3::prelude::*;

use crate::lending::permits::{self, Moment, Permit};
use crate::lending::producers::{self, Producer};
use crate::lending::spec::SocketId;
use crate::wire::batch::Sequence;

#[pyclass(frozen, get_all)]
pub struct Question {
    client: SocketId,
    asked_at: u64,
    transactional_id: String,
    producer_id: i64,
    producer_epoch: i16,
    version: i16,
    partitions: Vec<(String, i32)>,
}

impl From<permits::Question> for Question {
    fn from(question: permits::Question) -> Self {
        let text = |name: &[u8]| String::from_utf8_lossy(name).into_owned();
        let partitions = question.partitions.iter();
        Self {
            client: question.client,
            asked_at: question.asked_at.0,
            transactional_id: text(&question.transactional_id),
            producer_id: question.producer.0,
            producer_epoch: question.producer.1,
            version: question.version,
            partitions: partitions.map(|it| (text(&it.0), it.1)).collect(),
        }
    }
}

#[pyclass(frozen, get_all)]
pub struct TransactionState {
    epoch: i16,
    coordinator_epoch: i32,
    is_open: bool,
}

impl From<producers::Transactional> for TransactionState {
    fn from(known: producers::Transactional) -> Self {
        Self {
            epoch: known.epoch,
            coordinator_epoch: known.coordinator_epoch,
            is_open: known.is_open,
        }
    }
}

/// A `quorate_broker.runtime.coordinators.transaction_lending.Permit`.
#[derive(FromPyObject)]
pub struct PermitValue {
    asked_at: u64,
    producer_id: i64,
    producer_epoch: i16,
    coordinator_epoch: i32,
    partitions: Vec<(String, i32)>,
}

impl PermitValue {
    pub fn to_permit(&self) -> Permit {
        let mut permit = Permit {
            asked_at: Moment(self.asked_at),
            producer: (self.producer_id, self.producer_epoch),
            coordinator_epoch: self.coordinator_epoch,
            partitions: Default::default(),
        };
        for (topic, index) in &self.partitions {
            let indexes = permit.partitions.entry(topic.clone().into_bytes());
            indexes.or_default().insert(*index);
        }
        permit
    }
}

/// A `quorate_broker.core.partition.loan_spec.VouchedProducer`.
#[derive(FromPyObject)]
pub struct VouchedProducer {
    pub producer_id: i64,
    next_batch: Option<(i16, i32)>,
    transaction: Option<(i16, i32, bool)>,
}

impl VouchedProducer {
    pub fn to_producer(&self) -> Producer {
        let next = self.next_batch.map(|(epoch, number)| Sequence {
            producer_id: self.producer_id,
            epoch,
            number,
        });
        let read = |(epoch, coordinator_epoch, is_open)| producers::Transactional {
            epoch,
            coordinator_epoch,
            is_open,
        };
        Producer {
            next,
            transactional: self.transaction.map(read),
        }
    }
}
