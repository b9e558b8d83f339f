//! Git as the source: what `quorate apply` leaves alone, and what it refuses to overwrite.

mod base;
mod dubbo;
mod few_files;
mod fixture;
mod links;
mod records;
mod teams;
mod unmanaged;
