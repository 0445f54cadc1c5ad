//! Passes frames and returned sockets from the network threads to Python.

#![forbid(unsafe_code)]

use std::collections::HashSet;
use std::io;
use std::mem;
use std::os::fd::OwnedFd;
use std::sync::Mutex;

use bytes::Bytes;
use rustix::event::{EventfdFlags, eventfd};

use super::socket::Unsent;
use crate::lending::spec::SocketId;
use crate::lending::subscription::Session;
use crate::locks::lock;

/// Links are not read while Python has this many bytes of frames to handle.
const MAX_FRAME_BYTES: usize = 16 << 20;
/// Python gets this many bytes of frames in one pass of its event loop, or a single longer frame.
/// Copying and handling them takes up to 2 ms for each MiB.
const BYTES_PER_PASS: usize = 4 << 20;

/// A socket that is returned to Python.
pub struct Returned {
    pub socket: SocketId,
    /// False if the connection has closed, in which case responses may be missing.
    pub is_open: bool,
    pub unread: Vec<u8>,
    pub unsent: Unsent,
    pub requests: u64,
    /// The time since the last request began to arrive, or was handled.
    pub idle_ms: i64,
    /// The time for which the client is still throttled.
    pub throttle_ms: i64,
    /// A consumer's fetch session.
    pub session: Option<Session>,
}

#[derive(Default)]
pub struct Mail {
    pub frames: Vec<(SocketId, Bytes)>,
    frame_bytes: usize,
    pub paused_links: Vec<SocketId>,
    pub returned: Vec<Returned>,
    is_announced: bool,
}

impl Mail {
    /// Removes what Python handles in one pass. A socket returns only after its frames.
    fn take_pass(&mut self) -> Self {
        let count = self.count_frames_of_pass();
        if count == self.frames.len() {
            return mem::take(self);
        }
        let mut taken = Self::default();
        taken.frames.extend(self.frames.drain(..count));
        taken.frame_bytes = taken.frames.iter().map(|(_, frame)| frame.len()).sum();
        self.frame_bytes -= taken.frame_bytes;
        if self.frame_bytes < MAX_FRAME_BYTES {
            taken.paused_links = mem::take(&mut self.paused_links);
        }
        let waiting: HashSet<_> = self.frames.iter().map(|(socket, _)| *socket).collect();
        let returned = mem::take(&mut self.returned).into_iter();
        (self.returned, taken.returned) = returned.partition(|it| waiting.contains(&it.socket));
        self.is_announced = false;
        taken
    }

    fn count_frames_of_pass(&self) -> usize {
        let mut bytes = 0;
        let first_beyond = self.frames.iter().position(|(_, frame)| {
            bytes += frame.len();
            bytes > BYTES_PER_PASS
        });
        first_beyond.map_or(self.frames.len(), |index| index.max(1))
    }
}

pub struct Mailbox {
    mail: Mutex<Mail>,
    /// Readable when there is something for Python, here or in a shard.
    pub event: OwnedFd,
}

impl Mailbox {
    pub fn new() -> io::Result<Self> {
        Ok(Self {
            mail: Mutex::default(),
            event: eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?,
        })
    }

    /// Queues a frame. Returns false if the queue is full, so that the link must pause.
    pub fn add_frame(&self, link: SocketId, frame: Bytes) -> bool {
        self.announce(|mail| {
            mail.frame_bytes += frame.len();
            mail.frames.push((link, frame));
            let has_room = mail.frame_bytes < MAX_FRAME_BYTES;
            if !has_room {
                mail.paused_links.push(link);
            }
            has_room
        })
    }

    pub fn add_returned(&self, returned: Returned) {
        self.announce(|mail| mail.returned.push(returned));
    }

    pub fn wake_python(&self) {
        self.announce(|_| ());
    }

    fn announce<T>(&self, add: impl FnOnce(&mut Mail) -> T) -> T {
        let mut mail = lock(&self.mail);
        let (result, was_announced) = (add(&mut mail), mem::replace(&mut mail.is_announced, true));
        drop(mail);
        if !was_announced {
            let _ = rustix::io::write(&self.event, &1u64.to_ne_bytes());
        }
        result
    }

    /// Returns the oldest mail. If some is left for the next pass, the event stays readable.
    pub fn take(&self) -> Mail {
        // Reset the event first, so that anything added after the `take` signals it again.
        let _ = rustix::io::read(&self.event, &mut [0; 8]);
        let mut mail = lock(&self.mail);
        let taken = mail.take_pass();
        let has_more = !mail.frames.is_empty();
        drop(mail);
        if has_more {
            self.wake_python();
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn make_returned(socket: SocketId) -> Returned {
        Returned {
            socket,
            is_open: false,
            unread: Vec::new(),
            unsent: Unsent::default(),
            requests: 0,
            idle_ms: 0,
            throttle_ms: 0,
            session: None,
        }
    }

    #[test]
    fn long_frames_take_a_pass_each_and_keep_their_order() {
        let mailbox = Mailbox::new().unwrap();
        let long = MAX_FRAME_BYTES;
        for (link, size) in [(1, 10), (2, 10), (1, long), (2, long), (3, 10)] {
            mailbox.add_frame(link, vec![0; size].into());
        }
        mailbox.add_returned(make_returned(2));
        mailbox.add_returned(make_returned(4));
        let mut passes = Vec::new();
        while rustix::io::read(&mailbox.event, &mut [0; 8]).is_ok() {
            let mail = mailbox.take();
            let senders: Vec<_> = mail.frames.iter().map(|(link, _)| *link).collect();
            let returned: Vec<_> = mail.returned.iter().map(|it| it.socket).collect();
            passes.push((senders, returned, mail.paused_links));
        }
        let expected = [
            (vec![1, 2], vec![4], vec![]),
            (vec![1], vec![], vec![]),
            (vec![2], vec![2], vec![1, 2, 3]),
            (vec![3], vec![], vec![]),
        ];
        assert_eq!(passes, expected);
    }
}
