/* jemalloc reads its options from this symbol. Return unused memory to the OS after 1 s, not 10 s
 * (docs/decisions/config-memory-layout.md). */
const char *_rjem_malloc_conf = "dirty_decay_ms:1000,muzzy_decay_ms:0";
