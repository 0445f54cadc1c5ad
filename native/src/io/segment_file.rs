//! Carries out the writes to one segment, through the page cache or past it.

#![forbid(unsafe_code)]

use std::io::IoSlice;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::time::{Duration, Instant};

use rustix::fs::{self, AtFlags, FallocateFlags, Mode, OFlags, StatxFlags};
use rustix::io::{Errno, retry_on_intr};

use super::aligned::Aligned;
use super::buffers::PAGE_BYTES;
use super::writeback;
use crate::lending::writes::{Failure, Write};

const EXT4: u32 = 0xEF53;
const XFS: u32 = 0x5846_5342;
/// These keep the page cache coherent with direct writes.
const DIRECT_FILE_SYSTEMS: [u32; 2] = [EXT4, XFS];
/// A failed preallocation with one of these is left to the write, as in `log.disk.reserve`.
const NO_ROOM: [Errno; 6] = [
    Errno::NOSPC,
    Errno::DQUOT,
    Errno::FBIG,
    Errno::OPNOTSUPP,
    Errno::INVAL,
    Errno::NOSYS,
];
static ZEROS: [u8; PAGE_BYTES] = [0; PAGE_BYTES];

/// The numbers of a file's device and inode.
pub type FileId = (u64, u64);

pub struct SegmentFile {
    handle: OwnedFd,
    may_be_direct: bool,
    is_direct: bool,
    /// Position and bytes of the incomplete block at the end of the last direct write.
    last_block: (u64, Vec<u8>),
}

impl SegmentFile {
    pub fn open(handle: RawFd) -> Result<Self, Errno> {
        let handle = reopen(handle, OFlags::RDWR)?;
        Ok(Self {
            may_be_direct: supports_direct_io(handle.as_fd()),
            handle,
            is_direct: false,
            last_block: (0, Vec::new()),
        })
    }

    pub fn read_id(&self) -> Result<FileId, Errno> {
        // Unlike fstat, this reads no times, which would make the next write update the inode.
        let found = fs::statx(&self.handle, "", AtFlags::EMPTY_PATH, StatxFlags::INO)?;
        let device = fs::makedev(found.stx_dev_major, found.stx_dev_minor);
        Ok((device, found.stx_ino))
    }

    /// Returns how long the sync took, too.
    pub fn run(&mut self, write: &Write, aligned: &mut Aligned) -> (Option<Failure>, Duration) {
        match self.write_unsynced(write, aligned) {
            None => self.sync(),
            failure => (failure, Duration::ZERO),
        }
    }

    pub fn write_unsynced(&mut self, write: &Write, aligned: &mut Aligned) -> Option<Failure> {
        let result = (self.reserve(write)).and_then(|()| self.write(write, aligned));
        result.err().map(|it| Failure::Write(it.raw_os_error()))
    }

    pub fn sync(&self) -> (Option<Failure>, Duration) {
        let began = Instant::now();
        let error = retry_on_intr(|| fs::fdatasync(&self.handle)).err();
        let failure = error.map(|error| Failure::Sync(error.raw_os_error()));
        (failure, began.elapsed())
    }

    /// For a write that the append journal makes durable.
    pub fn write_to_cache(&mut self, write: &Write) -> Option<Failure> {
        let result = (self.reserve(write)).and_then(|()| self.write_buffered(write));
        writeback::start(self.handle.as_fd(), write.position..write.padding.start);
        result.err().map(|it| Failure::Write(it.raw_os_error()))
    }

    fn reserve(&self, write: &Write) -> Result<(), Errno> {
        if write.reserve.is_empty() {
            return Ok(());
        }
        let (at, size) = (write.reserve.start, write.reserve.end - write.reserve.start);
        match retry_on_intr(|| fs::fallocate(&self.handle, FallocateFlags::empty(), at, size)) {
            Err(error) if NO_ROOM.contains(&error) => Ok(()),
            result => result,
        }
    }

    fn write(&mut self, write: &Write, aligned: &mut Aligned) -> Result<(), Errno> {
        if let Some(block_bytes) = write.block_bytes.filter(|_| self.may_be_direct) {
            match self.write_directly(write, block_bytes, aligned.get()?) {
                Err(Errno::INVAL) => self.may_be_direct = false, // the disk has larger blocks
                result => return result,
            }
        }
        self.write_buffered(write)
    }

    fn write_buffered(&mut self, write: &Write) -> Result<(), Errno> {
        self.set_direct(false)?;
        let slices = list_pieces(write).map(IoSlice::new).collect();
        write_all(self.handle.as_fd(), slices, write.position)
    }

    fn write_directly(
        &mut self,
        write: &Write,
        block: u64,
        memory: &mut [u8],
    ) -> Result<(), Errno> {
        let mut position = write.position / block * block;
        let front = (write.position - position) as usize;
        if front == 0 {
            self.last_block = (position, Vec::new());
        } else if (self.last_block.0, self.last_block.1.len()) != (position, front) {
            self.read_last_block(position, front)?;
        }
        self.set_direct(true)?;
        let front = std::mem::take(&mut self.last_block.1);
        let mut filled = 0;
        for mut piece in std::iter::once(front.as_slice()).chain(list_pieces(write)) {
            while !piece.is_empty() {
                if filled == memory.len() {
                    self.write_blocks(write, block, memory, position)?;
                    (position, filled) = (position + filled as u64, 0);
                }
                let (now, later) = piece.split_at(piece.len().min(memory.len() - filled));
                memory[filled..filled + now.len()].copy_from_slice(now);
                (piece, filled) = (later, filled + now.len());
            }
        }
        self.write_blocks(write, block, &memory[..filled], position)
    }

    /// Keeps the block in which the batches end, if it is among these.
    fn write_blocks(
        &mut self,
        write: &Write,
        block: u64,
        data: &[u8],
        at: u64,
    ) -> Result<(), Errno> {
        let end = write.padding.start;
        let begin = end / block * block;
        if begin >= at && end <= at + data.len() as u64 {
            let last = &data[(begin - at) as usize..(end - at) as usize];
            self.last_block = (begin, last.to_vec());
        }
        write_all(self.handle.as_fd(), vec![IoSlice::new(data)], at)
    }

    fn read_last_block(&mut self, position: u64, size: usize) -> Result<(), Errno> {
        self.set_direct(false)?;
        let mut bytes = vec![0; size];
        if retry_on_intr(|| rustix::io::pread(&self.handle, &mut bytes[..], position))? != size {
            return Err(Errno::IO);
        }
        self.last_block = (position, bytes);
        Ok(())
    }

    fn set_direct(&mut self, is_direct: bool) -> Result<(), Errno> {
        if is_direct != self.is_direct {
            let mut flags = OFlags::empty();
            flags.set(OFlags::DIRECT, is_direct);
            fs::fcntl_setfl(&self.handle, flags)?;
            self.is_direct = is_direct;
        }
        Ok(())
    }
}

/// Opens the same file again: O_DIRECT would apply to Python's reads on a duplicate.
pub fn reopen(handle: RawFd, flags: OFlags) -> Result<OwnedFd, Errno> {
    let path = format!("/proc/self/fd/{handle}");
    fs::open(path, flags | OFlags::CLOEXEC, Mode::empty())
}

pub fn supports_direct_io(file: BorrowedFd) -> bool {
    fs::fstatfs(file).is_ok_and(|it| DIRECT_FILE_SYSTEMS.contains(&(it.f_type as u32)))
}

pub fn is_on_ext4(file: BorrowedFd) -> bool {
    fs::fstatfs(file).is_ok_and(|it| it.f_type as u32 == EXT4)
}

/// The batches, then the zeros.
fn list_pieces(write: &Write) -> impl Iterator<Item = &[u8]> {
    let size = (write.padding.end - write.padding.start) as usize;
    let begins = (0..size).step_by(PAGE_BYTES);
    let zeros = begins.map(move |begin| &ZEROS[..PAGE_BYTES.min(size - begin)]);
    write.batches.iter().map(|batch| &batch[..]).chain(zeros)
}

/// One call may write only a part, and takes at most 1,024 slices.
pub fn write_all(
    file: BorrowedFd<'_>,
    mut slices: Vec<IoSlice<'_>>,
    mut position: u64,
) -> Result<(), Errno> {
    slices.retain(|slice| !slice.is_empty());
    let mut left = slices.as_mut_slice();
    while !left.is_empty() {
        let written = retry_on_intr(|| rustix::io::pwritev(file, left, position))?;
        if written == 0 {
            return Err(Errno::IO);
        }
        position += written as u64;
        IoSlice::advance_slices(&mut left, written);
    }
    Ok(())
}
