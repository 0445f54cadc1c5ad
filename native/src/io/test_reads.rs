//! Limits and failures of reads from the disk, which no client can bring about at will.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rustix::fs::{Mode, OFlags};

use super::buffers::{Buffers, PAGE_BYTES};
use super::consumer::Reads;
use super::loader::{Extent, Load, Loader};
use super::memory::Memory;
use super::network::Inbox;
use super::read_file::{ReadFile, Sending};
use super::socket::Socket;
use super::test_socket::make_stream;

const MIB: usize = 1 << 20;
const FILE_BYTES: u64 = 100 << 20;

/// Without a name, and beside this program: `/tmp` may have no direct I/O.
fn create_file() -> File {
    let program = std::env::current_exe().unwrap();
    let flags = OFlags::TMPFILE | OFlags::RDWR;
    let file = File::from(rustix::fs::open(program.parent().unwrap(), flags, Mode::RWXU).unwrap());
    file.set_len(FILE_BYTES).unwrap();
    file
}

struct Thread {
    loader: Loader,
    buffers: Buffers,
    socket: Arc<Socket>,
}

impl Thread {
    fn new() -> Self {
        let stream = make_stream(create_file().into());
        Self {
            loader: Loader::default(),
            buffers: Buffers::default(),
            socket: Arc::new(Socket::new(1, stream, Arc::new(Inbox::new().unwrap()))),
        }
    }

    /// Returns when the load has ended, and its thread has let go of it.
    fn load(&mut self, file: &Arc<ReadFile>, size: usize) -> Option<Arc<Load>> {
        let extent = make_extent(file, 0, size);
        let load = (self.loader).start(extent, true, &mut self.buffers, &self.socket)?;
        while Arc::strong_count(&load) > 1 {
            std::thread::yield_now();
        }
        Some(load)
    }

    /// The loads that follow a response from so many files, each of which has 4 MiB more.
    fn read_ahead(&mut self, files: usize) -> Vec<Arc<Load>> {
        let files: Vec<_> = (0..files).map(|_| open_cold_file()).collect();
        let mut loads = files.iter().flat_map(|it| self.load(it, 1)).collect();
        let next = |file| (make_extent(file, 1, 4 * MIB), FILE_BYTES);
        let reads = Reads {
            files: &files,
            loads: &mut loads,
            socket: &self.socket,
            memory: &Memory::default(),
            buffers: &mut self.buffers,
            loader: &mut self.loader,
            expected: files.iter().map(next).collect(),
        };
        reads.read_ahead();
        loads
    }
}

fn open_cold_file() -> Arc<ReadFile> {
    Arc::new(ReadFile::new(
        create_file().into(),
        Some(0),
        |_| true,
        Sending::Never,
    ))
}

fn make_extent(file: &Arc<ReadFile>, position: u64, size: usize) -> Extent {
    Extent {
        file: Arc::clone(file),
        position,
        size,
    }
}

fn count_bytes(loads: &[Arc<Load>]) -> usize {
    loads.iter().map(|load| load.extent.size).sum()
}

#[test]
fn no_load_starts_while_64_mib_are_unsent() {
    let (mut thread, file) = (Thread::new(), open_cold_file());
    let mut loads: Vec<_> = (0..10).flat_map(|_| thread.load(&file, 8 * MIB)).collect();
    assert_eq!(count_bytes(&loads), 64 * MIB);
    loads.pop();
    assert!(thread.load(&file, 8 * MIB).is_some());
}

#[test]
fn a_consumer_is_read_ahead_by_16_mib_at_most() {
    assert_eq!(count_bytes(&Thread::new().read_ahead(2)), 8 * MIB);
    assert_eq!(count_bytes(&Thread::new().read_ahead(6)), 16 * MIB);
}

#[test]
fn all_consumers_of_a_thread_are_read_ahead_by_32_mib_at_most() {
    let mut thread = Thread::new();
    let loads: Vec<_> = (0..10).flat_map(|_| thread.read_ahead(1)).collect();
    assert_eq!(count_bytes(&loads), 32 * MIB);
}

#[test]
fn a_direct_read_that_the_system_refuses_goes_through_the_page_cache() {
    let file = create_file();
    file.write_all_at(b"records", 5_000).unwrap();
    let mut aligned = Buffers::default().take_aligned(3 * PAGE_BYTES);
    let misaligned = aligned.split_off(1);
    let file = ReadFile::new(file.into(), Some(0), |_| true, Sending::Never);
    let read = file.read(misaligned, 5_000, 7, true);
    assert_eq!(read.as_deref(), Some(&b"records"[..]));
}
