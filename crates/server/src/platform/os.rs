//! Everything in this crate that differs between Linux and macOS. Both modules export the same items.
//!
//! Flushing needs no variant: on macOS, `File::sync_all` and `File::sync_data` use `F_FULLFSYNC`.
//! Neither does `sd_notify`, which only writes to a Unix socket that the supervisor names.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

#[cfg(target_os = "linux")]
pub use linux::*;
#[cfg(target_os = "macos")]
pub use macos::*;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Quorate supports only Linux and macOS");
