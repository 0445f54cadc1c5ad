//! Joins the pieces into which a sender has cut long frames. The reference is
//! `quorate_broker.interfaces.net.peers.pieces`.

use std::collections::HashMap;

use bytes::Bytes;

use super::fields::{PREFIX_SIZE, require};
use super::rpc::{Frame, HEADER_SIZE, MAX_FRAME_BYTES};

const MAX_UNFINISHED: usize = 16_384;

/// The unfinished frames of one link, by the id in their pieces.
#[derive(Default)]
pub struct Pieces {
    unfinished: HashMap<u64, Vec<u8>>,
    size: usize,
}

pub enum Joined {
    Whole(Bytes),
    Unfinished,
}

impl Pieces {
    /// Returns the frame itself, unless it is a piece. Returns None if the link has to be closed.
    pub fn add(&mut self, whole: Bytes) -> Option<Joined> {
        let Some(frame) = Frame::parse(&whole).filter(Frame::is_piece) else {
            return Some(Joined::Whole(whole));
        };
        let (id, piece) = frame.read_piece()?;
        let frame = self.unfinished.entry(id).or_default();
        frame.extend_from_slice(piece);
        self.size += piece.len();
        let size = PREFIX_SIZE + u32::from_be_bytes(*frame.first_chunk()?) as usize;
        require((frame.len().max(HEADER_SIZE)..=MAX_FRAME_BYTES).contains(&size))?;
        let is_whole = frame.len() == size;
        require(self.size <= 2 * MAX_FRAME_BYTES && self.unfinished.len() <= MAX_UNFINISHED)?;
        if !is_whole {
            return Some(Joined::Unfinished);
        }
        self.size -= size;
        let mut frame = self.unfinished.remove(&id)?;
        frame.shrink_to_fit(); // the loan keeps it for its consumers
        Some(Joined::Whole(frame.into()))
    }
}
