//! The program's allocator: mimalloc, and in a member the system's heap for blocks of medium size.
//!
//! | allocator | suits | because |
//! |---|---|---|
//! | mimalloc | small blocks | glibc takes a fifth of a busy event loop to search among small free blocks |
//! | the system's | values and buffers | mimalloc keeps up to 512 KiB for each size in each thread, which doubled a member's memory |
//!
//! All threads share one heap of the system, so any of them can reuse what another has freed. Other
//! commands use only mimalloc, because their threads would compete for that heap's lock.

use std::alloc::{GlobalAlloc, Layout, System};
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use mimalloc::MiMalloc;

/// The sizes in bytes of the blocks that a member takes from the system's heap.
const MEDIUM: RangeInclusive<usize> = (4 << 10) + 1..=2 << 20;
/// The sizes of the chunks that hold the store's keys, which stay with mimalloc. A compaction may
/// free gigabytes of them, and the system's heap is locked while it returns memory.
const STORE_CHUNKS: RangeInclusive<usize> = 112 << 10..=128 << 10;

/// Invariant: a block's size always leads to the same allocator.
pub(crate) struct Allocator {
    /// Whether medium blocks come from the system's heap. The first such block settles it.
    is_member: OnceLock<bool>,
}

impl Allocator {
    pub(crate) const fn new() -> Allocator {
        Allocator { is_member: OnceLock::new() }
    }

    /// Takes medium blocks from the system's heap, unless one was allocated before. Call it before
    /// any thread is started, because glibc gives each thread a heap of its own until then.
    pub(crate) fn prepare_for_member(&self) {
        let _ = self.is_member.set(true);
        #[cfg(all(target_os = "linux", target_env = "gnu"))]
        for (parameter, value) in [
            (libc::M_ARENA_MAX, 1),
            // Without these two, a busy member would get fresh pages all the time, with a page
            // fault for each. The member trims the heap itself, every few seconds.
            (libc::M_MMAP_THRESHOLD, 2 * *MEDIUM.end() as i32),
            (libc::M_TRIM_THRESHOLD, i32::MAX),
        ] {
            // SAFETY: the call takes no pointer, and no other thread runs yet.
            unsafe { libc::mallopt(parameter, value) };
        }
    }

    /// Whether the blocks of this size are in the system's heap.
    #[inline(always)]
    fn uses_system(&self, size: usize) -> bool {
        let is_medium = MEDIUM.contains(&size) && !STORE_CHUNKS.contains(&size);
        is_medium && *self.is_member.get_or_init(|| false)
    }
}

// SAFETY: by the invariant, every block is resized and freed by the allocator that it came from.
unsafe impl GlobalAlloc for Allocator {
    #[inline(always)]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let uses_system = self.uses_system(layout.size());
        // SAFETY: both allocators have the contract of this function.
        unsafe { if uses_system { System.alloc(layout) } else { MiMalloc.alloc(layout) } }
    }

    #[inline(always)]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        let uses_system = self.uses_system(layout.size());
        // SAFETY: both allocators have the contract of this function.
        unsafe {
            if uses_system { System.alloc_zeroed(layout) } else { MiMalloc.alloc_zeroed(layout) }
        }
    }

    #[inline(always)]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        let uses_system = self.uses_system(layout.size());
        // SAFETY: the block came from the allocator of its size.
        unsafe {
            if uses_system {
                System.dealloc(block, layout)
            } else {
                MiMalloc.dealloc(block, layout)
            }
        }
    }

    #[inline(always)]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the block came from the allocator of its size, and moves if the new size has the
        // other allocator. The caller guarantees that the new size is valid with the alignment.
        unsafe {
            match (self.uses_system(layout.size()), self.uses_system(size)) {
                (false, false) => MiMalloc.realloc(block, layout, size),
                (true, true) => System.realloc(block, layout, size),
                _ => {
                    let moved = self.alloc(Layout::from_size_align_unchecked(size, layout.align()));
                    if !moved.is_null() {
                        moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                        self.dealloc(block, layout);
                    }
                    moved
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A block keeps its bytes while it moves between the allocators, in both directions.
    #[test]
    fn blocks_move_between_the_allocators() {
        let allocator = Allocator { is_member: OnceLock::from(true) };
        let pattern: Vec<u8> = (0..3 << 20).map(|at| (at % 251) as u8).collect();
        let sizes = [100, 20_000, 2 << 20, 3 << 20, 200_000, 128 << 10, 4097, 4096, 5000];
        let in_system = [false, true, true, false, true, false, true, false, true];
        let mut layout = Layout::new::<u8>();
        // SAFETY: `layout` is always that of `block`, and no size exceeds that of `pattern`.
        unsafe {
            let mut block = allocator.alloc_zeroed(layout);
            for (size, is_in_system) in sizes.into_iter().zip(in_system) {
                block = allocator.realloc(block, layout, size);
                let kept = size.min(layout.size());
                assert!(std::slice::from_raw_parts(block, kept) == &pattern[..kept], "{size}");
                assert_eq!(mimalloc::sys::mi_any_heap_contains(block.cast()), !is_in_system);
                block.copy_from_nonoverlapping(pattern.as_ptr(), size);
                layout = Layout::array::<u8>(size).expect("a valid size");
            }
            allocator.dealloc(block, layout);
        }
    }

    /// Once mimalloc has supplied a medium block, it keeps that size, or the block would be freed
    /// by the wrong allocator.
    #[test]
    fn the_first_medium_block_settles_the_choice() {
        let allocator = Allocator::new();
        assert!(!allocator.uses_system(10_000));
        assert_eq!(allocator.is_member.set(true), Err(true));
    }
}
