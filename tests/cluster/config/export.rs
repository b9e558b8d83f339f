//! `quorate config export` to a directory loses no local edit, and commits no secret.

mod edits;
mod fixture;
mod git;
mod layout;
mod secrets;
