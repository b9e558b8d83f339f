//! Quorate's JSON routes for the console and scripts: search, lists and events. They are described
//! in `docs/openapi.json`.

pub(crate) mod clients;
pub(crate) mod configs;
pub(crate) mod events;
pub(crate) mod gray;
pub(crate) mod gray_changes;
pub(crate) mod history;
pub(crate) mod listeners;
pub(crate) mod locks;
pub(crate) mod masked;
pub(crate) mod me;
pub(crate) mod promotion;
pub(crate) mod restore;
pub(crate) mod search;
pub(crate) mod services;
pub(crate) mod status;
pub(crate) mod usage;
pub(crate) mod validate;
