//! Tests that the output and the stored data of earlier releases keep their names and types.

mod flags;
mod output;
mod replay;
mod stored_data;
mod transcript;
