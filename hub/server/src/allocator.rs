//! The system's allocator, except that a new HTTP/2 write buffer takes no memory until it is written.
//!
//! h2 gives each connection a 16 KiB write buffer, with no setting for its size. A sync stream uses a few hundred bytes
//! of it, but malloc mostly returns pages that a TLS handshake has just made resident. Releasing them costs one system
//! call, also for any other byte buffer of exactly this size. `tests-bench --only streams` shows the effect.

#![allow(unsafe_code, reason = "an allocator cannot be written without it")]

use std::alloc::{GlobalAlloc, Layout, System};

const WRITE_BUFFER: Layout = Layout::new::<[u8; 16 * 1024]>();

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

struct Allocator;

// SAFETY: every block comes from `System` and returns to it, under the caller's guarantees.
unsafe impl GlobalAlloc for Allocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let block = unsafe { System.alloc(layout) };
        if layout == WRITE_BUFFER && !block.is_null() {
            // SAFETY: the block is new, so nothing else refers to it and its content is unspecified.
            unsafe { release_pages(block, layout.size()) };
        }
        block
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        unsafe { System.realloc(block, layout, size) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { System.dealloc(block, layout) }
    }
}

fn page_bytes() -> Option<usize> {
    // SAFETY: sysconf takes a plain number, and does not allocate for this one.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).ok().filter(|bytes| *bytes > 0)
}

/// Releases the pages that lie wholly inside a block. They read as zeros afterwards.
///
/// # Safety
/// The caller must have exclusive access to the `size` bytes at `block`.
unsafe fn release_pages(block: *mut u8, size: usize) {
    let Some(page) = page_bytes() else { return };
    let (start, end) = (block.addr().next_multiple_of(page), (block.addr() + size) / page * page);
    if start < end {
        // SAFETY: the range is inside the block. After a failure the pages just stay resident.
        unsafe { libc::madvise(block.with_addr(start).cast(), end - start, libc::MADV_DONTNEED) };
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn releases_only_whole_pages_inside_the_block() {
        let page = page_bytes().unwrap();
        for (offset, size, pages) in [(0, 4 * page, 0..4), (16, 4 * page, 1..4), (16, page, 0..0), (16, 32, 0..0)] {
            let mut memory = vec![7_u8; 7 * page];
            let aligned = memory.as_ptr().align_offset(page);
            let memory = &mut memory[aligned..];
            // SAFETY: the range is inside the vector.
            unsafe { release_pages(memory[offset..].as_mut_ptr(), size) };
            let released = (0..memory.len()).filter(|at| memory[*at] == 0);
            assert!(released.eq(pages.start * page..pages.end * page), "{size} bytes at {offset}");
        }
    }
}
