//! A2A agents: versioned agent cards with live endpoints, stored as configs in Nacos's layout.
//!
//! - [`query`], [`release`], [`delete`]: the operations.
//! - [`card`], [`card_schema`], [`index`]: the documents. [`layout`], [`storage`]: their keys and ownership.
//! - [`endpoint`]: endpoints as instances of the naming registry.

pub mod card;
mod card_schema;
mod card_security;
pub(crate) mod delete;
pub(crate) mod endpoint;
pub mod index;
pub(crate) mod layout;
pub(crate) mod query;
pub(crate) mod release;
mod storage;
