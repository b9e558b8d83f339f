//! Git as the source: what `quorate apply` leaves alone, and what it refuses to overwrite.

mod base;
mod dubbo;
mod fixture;
mod records;
mod teams;
mod unmanaged;
