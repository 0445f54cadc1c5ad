//! Starts writing the journaled parts of a segment to disk early, in small pieces.
//!
//! Otherwise the sync at the end of a journal file would write megabytes at once, and the journal's
//! next block would have to wait for them. Durability does not depend on this module.

use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd};

const PIECE_BYTES: u64 = 256 << 10;

/// Returns the pieces of the file that a write has completed.
fn find_completed(written: Range<u64>) -> Range<u64> {
    written.start / PIECE_BYTES * PIECE_BYTES..written.end / PIECE_BYTES * PIECE_BYTES
}

/// Does not wait for the result. If the disk fails, the next sync reports the error.
pub fn start(file: BorrowedFd, written: Range<u64>) {
    let Range { start, end } = find_completed(written);
    if start < end {
        let (at, size) = (start as i64, (end - start) as i64);
        // SAFETY: the descriptor is open, and the call accesses no memory of this process.
        unsafe { libc::sync_file_range(file.as_raw_fd(), at, size, libc::SYNC_FILE_RANGE_WRITE) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_write_that_fills_a_piece_completes_it() {
        let end = 2 * PIECE_BYTES;
        assert!(find_completed(end - 900..end - 1).is_empty());
        assert_eq!(find_completed(end - 1..end), PIECE_BYTES..end);
        assert_eq!(find_completed(end - 1..end + 900), PIECE_BYTES..end);
        assert!(find_completed(end..end + 900).is_empty());
    }
}
