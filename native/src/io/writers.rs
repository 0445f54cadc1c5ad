//! The threads that write and sync lent logs. The thread that completes a sync also sends the
//! responses, and begins the next write. During the sync of a long write, another thread can begin it.

#![forbid(unsafe_code)]

use std::collections::{HashMap, VecDeque};
use std::io;
use std::mem;
use std::os::fd::RawFd;
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, Condvar, Mutex, PoisonError, RwLock, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::aligned::HugePages;
use super::engine::{Actions, Shared};
use super::lent_file::LentFile;
use super::time_slice;
use crate::lending::running_writes::EndedWrite;
use crate::lending::spec::LoanId;
use crate::lending::writes::{Failure, Write};
use crate::locks::{lock, read, write};

type File = Arc<Mutex<LentFile>>;
pub type Task = (Write, File);

#[derive(Default)]
struct Pool {
    tasks: VecDeque<Task>,
    threads: Vec<JoinHandle<()>>,
    /// The number of threads that have not exited.
    running: usize,
    /// The number of idle threads.
    free: usize,
    most: usize,
    is_closed: bool,
}

impl Pool {
    fn has_surplus(&self) -> bool {
        self.running > self.most.max(1)
    }
}

pub struct Writers {
    pool: Mutex<Pool>,
    has_tasks: Condvar,
    files: RwLock<HashMap<LoanId, File>>,
    free_file_slots: Arc<AtomicUsize>,
    pages: HugePages,
    shared: Weak<Shared>,
}

impl Writers {
    pub fn new(most: usize, open_segments: usize, shared: Weak<Shared>) -> Self {
        let pool = Pool {
            most,
            ..Pool::default()
        };
        Self {
            pool: Mutex::new(pool),
            has_tasks: Condvar::new(),
            files: RwLock::default(),
            free_file_slots: Arc::new(open_segments.into()),
            pages: HugePages::default(),
            shared,
        }
    }

    /// Opens the loan's segment file. Call it before the loan begins.
    pub fn open_file(&self, loan: LoanId, handle: RawFd) -> io::Result<()> {
        let file = LentFile::new(handle, Arc::clone(&self.free_file_slots))?;
        let mut pool = lock(&self.pool);
        if pool.running == 0 || pool.is_closed {
            self.start_thread(&mut pool)?;
        }
        write(&self.files).insert(loan, Arc::new(Mutex::new(file)));
        Ok(())
    }

    /// Closes the file of a recalled loan, once its running write has ended.
    pub fn close_file(&self, loan: LoanId) {
        write(&self.files).remove(&loan);
    }

    /// Pairs a write with its file. The loan's shard must be locked, to exclude a recall.
    pub fn make_task(&self, write: Write) -> Task {
        let file = Arc::clone(&read(&self.files)[&write.loan]);
        (write, file)
    }

    /// Queues the tasks. If the caller is itself a writer thread, it may get its next task back.
    pub fn submit(&self, tasks: Vec<Task>, is_writer: bool) -> Option<Task> {
        if tasks.is_empty() && !is_writer {
            return None;
        }
        let mut pool = lock(&self.pool);
        let waiting = pool.tasks.len();
        pool.tasks.extend(tasks);
        let takes_one = is_writer && !pool.has_surplus();
        let next = takes_one.then(|| pool.tasks.pop_front()).flatten();
        pool.free += usize::from(is_writer && next.is_none());
        self.start_needed_threads(&mut pool);
        let new_tasks = pool.tasks.len().saturating_sub(waiting);
        drop(pool);
        (0..new_tasks).for_each(|_| self.has_tasks.notify_one());
        next
    }

    /// Sets the maximum number of threads. Surplus threads exit after their current write.
    pub fn resize(&self, most: usize) {
        let mut pool = lock(&self.pool);
        if mem::replace(&mut pool.most, most) > most {
            self.has_tasks.notify_all();
        }
        self.start_needed_threads(&mut pool);
    }

    /// The threads end when no task is left.
    pub fn close(&self) -> Vec<JoinHandle<()>> {
        let mut pool = lock(&self.pool);
        pool.is_closed = true;
        self.has_tasks.notify_all();
        mem::take(&mut pool.threads)
    }

    fn start_needed_threads(&self, pool: &mut Pool) {
        // Where the system refuses another thread, the existing ones do the work.
        while pool.free < pool.tasks.len()
            && pool.running < pool.most
            && self.start_thread(pool).is_ok()
        {}
    }

    fn start_thread(&self, pool: &mut Pool) -> io::Result<()> {
        let shared = self.shared.upgrade().filter(|_| !pool.is_closed);
        let shared = shared.ok_or(io::ErrorKind::NotConnected)?;
        let builder = thread::Builder::new().name(format!("segments-{}", pool.running));
        pool.threads.retain(|thread| !thread.is_finished());
        pool.threads.push(builder.spawn(move || run(&shared))?);
        pool.running += 1;
        pool.free += 1;
        Ok(())
    }

    fn wait_for_task(&self) -> Option<Task> {
        let mut pool = lock(&self.pool);
        while pool.tasks.is_empty() && !pool.is_closed && !pool.has_surplus() {
            pool = (self.has_tasks.wait(pool)).unwrap_or_else(PoisonError::into_inner);
        }
        pool.free -= 1;
        if pool.has_surplus() {
            pool.running -= 1;
            self.has_tasks.notify_one(); // it may have been woken for a task
            return None;
        }
        pool.tasks.pop_front()
    }
}

/// Returns how long the sync took, too.
fn write_and_sync(shared: &Shared, write: &Write, file: &File) -> (Option<Failure>, Duration) {
    let pages = &shared.writers.pages;
    let mut file = lock(file);
    // Linux reports an error once to each open file, and only if it was open before the error.
    // Of two syncs that share a descriptor, one could report success for pages that are lost.
    let Some(own) = write.is_long.then(|| file.open().ok()).flatten() else {
        return pages.lend(|page| file.run(write, page));
    };
    if let Some(failure) = pages.lend(|page| file.write_unsynced(write, page)) {
        return (Some(failure), Duration::ZERO);
    }
    drop(file);
    shared.act(|borrower, outputs| {
        borrower.lock_owner(write.loan).begin_sync(write.loan);
        borrower.end_turn(borrower.find_owner(write.loan), outputs);
    });
    own.sync()
}

fn run(shared: &Shared) {
    time_slice::shorten();
    let mut next = None;
    while let Some((write, file)) = next.take().or_else(|| shared.writers.wait_for_task()) {
        let (failure, sync_time) = write_and_sync(shared, &write, &file);
        let (loan, position) = (write.loan, write.position);
        drop((write, file));
        let ended = EndedWrite {
            loan,
            position,
            failure,
            sync_ms: sync_time.as_millis() as u64,
        };
        let (borrower, mut actions) = (&shared.borrower, Actions::new(shared));
        borrower.lock_owner(loan).end_write(ended, &mut actions);
        borrower.end_turn(borrower.find_owner(loan), &mut actions);
        next = actions.carry_out(true);
    }
}
