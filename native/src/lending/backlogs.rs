//! The links whose queues are over their budgets, and the producers that wait for them.
//!
//! No other lock is taken while one of this module's locks is held.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use bytes::Bytes;

use super::spec::{LoanId, SocketId};
use crate::locks::lock;

/// A `quorate_broker.core.raft.window.Pressure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pressure {
    None,
    Backlog,
    Full,
}

/// The state of a queue that is over its budget.
#[derive(Clone, PartialEq, Eq)]
pub struct Backlog {
    /// The topics that have more than their share of the budget, in ascending order.
    pub topics: Vec<Bytes>,
    pub is_full: bool,
}

impl Backlog {
    fn has(&self, topic: &Bytes) -> bool {
        self.topics.binary_search(topic).is_ok()
    }
}

#[derive(Default)]
pub struct Backlogs {
    exist: AtomicBool,
    links: Mutex<HashMap<SocketId, Backlog>>,
    /// The paused clients in the order of their arrival, each with the loans of its next request.
    held: Mutex<Vec<(SocketId, Vec<LoanId>)>>,
    /// Whether Python has seen a backlog since it was last told of room.
    pub python_waits: AtomicBool,
    /// Whether Python has to be told of room.
    pub has_room: AtomicBool,
}

impl Backlogs {
    pub fn exist(&self) -> bool {
        self.exist.load(SeqCst)
    }

    /// Records the state of a link. Returns whether the producers of any topic may go on.
    pub fn set(&self, link: SocketId, backlog: Option<&Backlog>) -> bool {
        let mut links = lock(&self.links);
        let before = match backlog {
            Some(backlog) => links.insert(link, backlog.clone()),
            None => links.remove(&link),
        };
        self.exist.store(!links.is_empty(), SeqCst);
        let is_free = |topic: &Bytes| backlog.is_none_or(|it| !it.has(topic));
        before.is_some_and(|it| it.topics.iter().any(is_free))
    }

    pub fn find_pressure(&self, link: SocketId, group: &Bytes) -> Pressure {
        if !self.exist() {
            return Pressure::None;
        }
        let links = lock(&self.links);
        match links.get(&link).filter(|it| it.has(&find_topic(group))) {
            None => Pressure::None,
            Some(backlog) if backlog.is_full => Pressure::Full,
            Some(_) => Pressure::Backlog,
        }
    }

    pub fn hold(&self, client: SocketId, loans: Vec<LoanId>) {
        let mut held = lock(&self.held);
        match held.iter_mut().find(|it| it.0 == client) {
            Some(known) => known.1 = loans,
            None => held.push((client, loans)),
        }
    }

    /// Removes and returns the first client whose request need not wait any longer.
    pub fn take_free(&self, must_wait: impl Fn(&[LoanId]) -> bool) -> Option<SocketId> {
        let held = lock(&self.held).clone();
        let (client, _) = held.into_iter().find(|it| !must_wait(&it.1))?;
        lock(&self.held).retain(|it| it.0 != client);
        Some(client)
    }
}

/// The name of a group is its topic's id and its partition's number.
pub fn find_topic(group: &Bytes) -> Bytes {
    group.slice(..group.iter().rposition(|&it| it == b'-').unwrap_or(0))
}
