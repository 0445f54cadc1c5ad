//! The order in which appends leave a link's queue, and their pieces.

use bytes::Bytes;

use super::backlogs::{Backlogs, Pressure};
use super::send_queue::{Pace, Queued, SendQueue};
use crate::wire::pieces::{Joined, Pieces};
use crate::wire::rpc::{self, AppendHead, Frame};

const PIECE: usize = 1_000;

/// A queue, and the reader at the other end.
#[derive(Default)]
struct Link(SendQueue, Pieces);

impl Link {
    /// Queues an append of a little more than `size` bytes, and returns its frame.
    fn add(&mut self, group: &str, size: usize, is_catch_up: bool) -> Bytes {
        self.0.pace = Pace {
            piece_bytes: PIECE,
            budget_bytes: 10 * PIECE,
            limit_bytes: 100 * PIECE,
            may_cut: true,
        };
        let head = AppendHead {
            term: 1,
            prev_index: 0,
            prev_term: 1,
            commit: 0,
        };
        let frame = rpc::encode_append(group.as_bytes(), head, vec![vec![7; size].into()]);
        let whole = frame.concat().into();
        let queued = Queued::new(group.to_owned().into(), is_catch_up, frame);
        assert!(self.0.add_all(vec![queued], false).is_empty());
        whole
    }

    fn carry(&mut self, turns: usize) -> Vec<Bytes> {
        let buffers: Vec<_> = (0..turns).flat_map(|_| self.0.take()).collect();
        let (mut stream, mut frames) = (Bytes::from(buffers.concat()), Vec::new());
        while let Some(&prefix) = stream.first_chunk() {
            let frame = stream.split_to(4 + u32::from_be_bytes(prefix) as usize);
            if let Joined::Whole(frame) = self.1.add(frame).unwrap() {
                frames.push(frame);
            }
        }
        frames
    }
}

#[test]
fn the_frames_of_a_group_keep_their_order_in_both_lanes() {
    let mut link = Link::default();
    let kinds = [(5_000, true), (1, false), (2_500, false), (9, true)];
    let sent = kinds.map(|(size, is_catch_up)| link.add("t-0", size, is_catch_up));
    assert_eq!(link.carry(20), sent);
    assert!(!link.0.has_frames(b"t-0"));
}

#[test]
fn a_quiet_topic_overtakes_the_partitions_of_many_busy_ones() {
    let mut link = Link::default();
    for number in 0..100 {
        link.add(&format!("busy{}-{number}", number % 10), 50 * PIECE, false);
    }
    assert!(link.carry(30).is_empty());
    let quiet = link.add("quiet-0", 1, false);
    assert_eq!(link.carry(1), [quiet]);
}

#[test]
fn new_entries_go_first_but_catch_up_does_not_starve() {
    let mut link = Link::default();
    for _ in 0..100 {
        link.add("t-0", PIECE - 39, true);
        link.add("t-1", PIECE - 39, false);
    }
    let frames = link.carry(80);
    let is_catch_up = |it: &&Bytes| Frame::parse(it).unwrap().group() == Some(b"t-0");
    let count = frames.iter().filter(is_catch_up).count();
    assert!(count > 0 && count * 7 <= frames.len(), "{count}");
}

#[test]
fn only_the_topics_that_fill_the_budget_are_under_pressure() {
    let (mut link, backlogs) = (Link::default(), Backlogs::default());
    link.add("old-0", 200 * PIECE, true);
    link.add("quiet-0", 1, false);
    for (size, expected) in [
        (5, Pressure::None),
        (10, Pressure::Backlog),
        (90, Pressure::Full),
    ] {
        link.add("busy-0", size * PIECE, false);
        assert!(!backlogs.set(1, link.0.find_backlog().as_ref()));
        let found = ["busy-7", "quiet-0", "old-0"].map(|it| backlogs.find_pressure(1, &it.into()));
        assert_eq!(found, [expected, Pressure::None, Pressure::None]);
    }
    link.carry(120);
    assert!(backlogs.set(1, link.0.find_backlog().as_ref()));
    assert!(!backlogs.exist());
}

#[test]
fn pieces_that_form_no_frame_are_refused() {
    for piece in [&b""[..], &[0xFF; 9], b"\0\0\0\x01ab", b"\0\0\0\x01a"] {
        let frame = rpc::encode_piece(1, vec![Bytes::copy_from_slice(piece)]);
        assert!(Pieces::default().add(frame.concat().into()).is_none());
    }
}
