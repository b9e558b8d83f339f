//! Tests that the output and the stored data of the last release keep their names and types.

mod output;
mod stored_data;
mod transcript;
