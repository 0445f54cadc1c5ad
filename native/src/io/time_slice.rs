//! Asks the kernel for a short time slice, so that a thread runs soon after it wakes up.
//!
//! Since Linux 6.12, such a thread preempts threads with the default slice, such as the event loop
//! during a scan of all partitions. Its share of the CPU stays the same, so it needs no privilege.
//! Older kernels ignore the value.

use libc::{SCHED_OTHER, SYS_sched_getattr, SYS_sched_setattr, sched_attr, syscall};

const SLICE_NS: u64 = 300_000;
const THIS_THREAD: libc::pid_t = 0;

fn read_attributes() -> Option<sched_attr> {
    let size = size_of::<sched_attr>();
    // SAFETY: the struct consists of integers, and the kernel writes at most `size` bytes to it.
    unsafe {
        let mut found: sched_attr = std::mem::zeroed();
        (syscall(SYS_sched_getattr, THIS_THREAD, &raw mut found, size, 0) == 0).then_some(found)
    }
}

/// Keeps the thread's policy and nice value. If the kernel refuses, the default slice stays.
pub fn shorten() {
    if let Some(mut wanted) = read_attributes().filter(|it| it.sched_policy == SCHED_OTHER as u32) {
        wanted.sched_runtime = SLICE_NS;
        // SAFETY: the kernel only reads the struct, whose `size` field it has set itself.
        unsafe { syscall(SYS_sched_setattr, THIS_THREAD, &raw const wanted, 0) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_slice_changes() {
        let before = read_attributes().unwrap();
        shorten();
        let after = read_attributes().unwrap();
        let is_supported = before.sched_runtime > 0 && before.sched_policy == SCHED_OTHER as u32;
        assert_eq!(after.sched_runtime == SLICE_NS, is_supported);
        assert_eq!(after.sched_nice, before.sched_nice);
        assert_eq!(after.sched_policy, before.sched_policy);
    }
}
