//! The configuration routes that Nacos clients use.
//!
//! - [`v1`], [`v3`]: the handlers of each API version.
//! - [`listening_configs`], [`publish_options`]: the parameters of a long poll and of a publish.

pub(crate) mod listening_configs;
pub(in crate::api::http) mod publish_options;
pub(in crate::api::http) mod v1;
pub(in crate::api::http) mod v3;
