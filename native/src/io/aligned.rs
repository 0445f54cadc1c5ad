//! The memory from which direct writes go to the disk.
//!
//! The kernel hands the disk one piece for each run of adjacent pages. A write from ordinary memory
//! has a piece for every 4 KiB, and a write from a huge page has one. A virtual disk can take the
//! latter twice as fast.

use std::ptr::{self, NonNull};
use std::slice;
use std::sync::Mutex;

use rustix::io::Errno;

use crate::locks::lock;

/// The size of a huge page on x86-64, and on arm64 with pages of 4 KiB.
const BYTES: usize = 2 << 20;
/// The kernel may map at any page, and this size always contains one aligned huge page.
const MAPPED_BYTES: usize = 2 * BYTES;

/// Takes no memory until its first use. By default it has ordinary pages, so that short writes
/// touch only a few of them.
#[derive(Default)]
pub struct Aligned {
    mapping: Option<NonNull<u8>>,
    wants_huge_page: bool,
}

// SAFETY: the value owns its mapping, and lends it only through `&mut self`.
unsafe impl Send for Aligned {}

impl Aligned {
    pub fn get(&mut self) -> Result<&mut [u8], Errno> {
        let mapping = match self.mapping {
            Some(mapping) => mapping,
            None => *self.mapping.insert(map(self.wants_huge_page)?),
        };
        // SAFETY: the range lies within the mapping, whose bytes the kernel has initialized.
        Ok(unsafe { slice::from_raw_parts_mut(find_begin(mapping), BYTES) })
    }
}

impl Drop for Aligned {
    fn drop(&mut self) {
        if let Some(mapping) = self.mapping {
            // SAFETY: `map` has returned this mapping, and no slice of it outlives `self`.
            unsafe { libc::munmap(mapping.as_ptr().cast(), MAPPED_BYTES) };
        }
    }
}

fn find_begin(mapping: NonNull<u8>) -> *mut u8 {
    mapping.as_ptr().map_addr(|it| it.next_multiple_of(BYTES))
}

/// If the kernel has no huge page, the memory gets ordinary ones.
fn map(wants_huge_page: bool) -> Result<NonNull<u8>, Errno> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: the kernel chooses addresses that nothing else uses.
    let mapped = unsafe { libc::mmap(ptr::null_mut(), MAPPED_BYTES, access, flags, -1, 0) };
    let mapping = NonNull::new(mapped.cast()).filter(|_| mapped != libc::MAP_FAILED);
    let mapping = mapping.ok_or(Errno::NOMEM)?;
    let advice = match wants_huge_page {
        true => libc::MADV_HUGEPAGE,
        false => libc::MADV_NOHUGEPAGE,
    };
    // SAFETY: the range lies within the mapping, and the advice does not change its content.
    unsafe { libc::madvise(find_begin(mapping).cast(), BYTES, advice) };
    Ok(mapping)
}

/// The huge pages that no write is using. There are only as many as writes have run together.
#[derive(Default)]
pub struct HugePages(Mutex<Vec<Aligned>>);

impl HugePages {
    pub fn lend<T>(&self, write: impl FnOnce(&mut Aligned) -> T) -> T {
        let mut page = lock(&self.0).pop().unwrap_or(Aligned {
            mapping: None,
            wants_huge_page: true,
        });
        let result = write(&mut page);
        lock(&self.0).push(page);
        result
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn find_address(memory: &mut Aligned) -> usize {
        memory.get().unwrap().as_ptr().addr()
    }

    /// Whether the kernel was asked for a huge page at this address.
    fn is_advised(address: usize) -> bool {
        let mappings = fs::read_to_string("/proc/self/smaps").unwrap();
        let contains = |line: &str| {
            let range = line.split_once(' ')?.0.split_once('-')?;
            let [begin, end] = [range.0, range.1].map(|it| usize::from_str_radix(it, 16).ok());
            Some((begin?..end?).contains(&address))
        };
        let mut lines = (mappings.lines()).skip_while(|line| contains(line) != Some(true));
        let flags = lines.find(|line| line.starts_with("VmFlags:")).unwrap();
        flags.split(' ').any(|flag| flag == "hg")
    }

    #[test]
    fn only_lent_memory_asks_for_a_huge_page() {
        let has_huge_pages = fs::exists("/sys/kernel/mm/transparent_hugepage").unwrap();
        HugePages::default().lend(|page| {
            assert_eq!(find_address(page) % BYTES, 0);
            assert_eq!(is_advised(find_address(page)), has_huge_pages);
        });
        let ordinary = &mut Aligned::default();
        assert!(!is_advised(find_address(ordinary)));
    }

    #[test]
    fn only_writes_that_run_together_get_different_pages() {
        let pages = HugePages::default();
        assert_eq!(pages.lend(find_address), pages.lend(find_address));
        pages.lend(|page| assert_ne!(find_address(page), pages.lend(find_address)));
    }
}
