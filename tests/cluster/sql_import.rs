//! Import of SQL files and table exports.
