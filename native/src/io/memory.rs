//! The extension's part of the broker's memory budget.
//!
//! Python sets the limits. The reference for the rules on responses is
//! `quorate_broker.interfaces.kafka.response_memory`.

#![forbid(unsafe_code)]

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

pub const LEAST_ROOM_BYTES: usize = 128 << 10;

pub struct Memory {
    /// The limit on the unsent responses of Python and the extension together.
    response_limit: AtomicUsize,
    python_bytes: AtomicUsize,
    native_bytes: AtomicUsize,
    /// The limit on each kind of buffer in one network thread.
    pub buffer_bytes: AtomicUsize,
}

impl Default for Memory {
    fn default() -> Self {
        Self {
            response_limit: AtomicUsize::new(usize::MAX),
            python_bytes: AtomicUsize::new(0),
            native_bytes: AtomicUsize::new(0),
            buffer_bytes: AtomicUsize::new(usize::MAX),
        }
    }
}

impl Memory {
    /// Returns the bytes that the extension holds for responses.
    pub fn share(&self, limit: usize, python_bytes: usize) -> usize {
        self.response_limit.store(limit, Relaxed);
        self.python_bytes.store(python_bytes, Relaxed);
        self.native_bytes.load(Relaxed)
    }

    /// Records that a connection holds `now` bytes instead of `before`.
    pub fn count(&self, before: usize, now: usize) {
        if now != before {
            (self.native_bytes).fetch_add(now.wrapping_sub(before), Relaxed);
        }
    }

    /// Returns the size limit for the records of one more response.
    pub fn find_room(&self) -> usize {
        let free = (self.response_limit.load(Relaxed) / 2).saturating_sub(self.used());
        (free / 4).max(LEAST_ROOM_BYTES)
    }

    /// Whether so many bytes may be read. More than half the limit needs only that half to be free.
    pub fn has_room_for(&self, size: usize) -> bool {
        let limit = self.response_limit.load(Relaxed);
        self.used() + size.min(limit / 2) <= limit
    }

    pub fn is_short(&self) -> bool {
        self.used() >= self.response_limit.load(Relaxed) / 8 * 3
    }

    pub fn is_exhausted(&self) -> bool {
        self.used() >= self.response_limit.load(Relaxed)
    }

    fn used(&self) -> usize {
        self.python_bytes.load(Relaxed) + self.native_bytes.load(Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_shrink_with_what_python_and_the_extension_hold() {
        let memory = Memory::default();
        memory.count(0, 8 << 20);
        assert_eq!(memory.share(64 << 20, 8 << 20), 8 << 20);
        assert_eq!((memory.find_room(), memory.is_short()), (4 << 20, false));
        memory.count(8 << 20, 56 << 20);
        assert_eq!(memory.find_room(), LEAST_ROOM_BYTES);
        assert!(memory.is_exhausted());
        assert!(!memory.has_room_for(1 << 20));
        memory.count(56 << 20, 0);
        assert_eq!(memory.find_room(), 6 << 20);
        assert!(memory.has_room_for(100 << 20));
    }
}
