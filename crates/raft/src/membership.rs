//! Who takes part: founding, joining, being told of each other, and changing the members.
//!
//! Changes are made by the leader alone, one at a time, under one lock; a change that another
//! leader made meanwhile is noticed by the log id of the members it was based on.

mod change;
mod codec;
mod decide;
mod decision;
mod founding;
mod heard;
mod hello;
mod introductions;
mod join;
mod tend;
mod watch;

pub use self::change::{Change, MembershipError};
pub(crate) use self::decision::Decision;
pub(crate) use self::heard::Hearing;
pub(crate) use self::introductions::{Introductions, Myself};
pub(crate) use self::tend::Tending;
pub use crate::release::{FEATURE_LEVEL, RELEASE};
