//! The `quorate` binary: selects the allocator and calls the library.

use std::process::ExitCode;

/// Pending long polls use less memory with jemalloc than with the system allocator.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    quorate::run()
}
