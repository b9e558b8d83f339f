//! Tests of `quorate access apply`.

mod advice;
mod changes;
mod fixture;
mod permissions;
mod rejections;
