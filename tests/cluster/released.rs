//! Tests that this build keeps the recorded interfaces of the last release, and reads the stored data
//! of every release.

mod flags;
mod output;
mod replay;
mod stored_data;
mod transcript;
