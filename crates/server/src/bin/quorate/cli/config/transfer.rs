//! `quorate apply`, `config import` and `config export`, which transfer configurations between files
//! and the server.

mod apply;
pub(in crate::cli) mod args;
mod content;
mod directory;
mod export;
mod import_formats;
pub(super) mod input;
mod registry;
