//! Tests of `quorate access apply`.

mod changes;
mod fixture;
mod permissions;
mod rejections;
