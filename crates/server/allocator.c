/* jemalloc reads its options from this symbol (docs/decisions/config-memory-layout.md).
 * Return unused memory to the OS after 1 s, not 10 s. Let the kernel zero allocations of 2 MiB or
 * more on first use, because sled uses little of its 6 MiB page table. Let a small allocation
 * reuse a freed extent of up to 2^16 times its size, not 2^6, or the tree of each large document
 * takes new pages while those of the previous trees are still resident. */
const char *_rjem_malloc_conf =
    "dirty_decay_ms:1000,muzzy_decay_ms:0,calloc_madvise_threshold:2097152,"
    "lg_extent_max_active_fit:16";
