//! The HTTP front-end: [`connection`] accepts, [`table`] finds what is asked, [`dispatch`] hands it on to
//! the dialects, past the [`gate`] at which rights count.
//!
//! The accept loop is our own, over hyper's `http1`: that is what held polls are cheap on, and
//! the only way to a header time-out and a connection limit.

mod answering;
mod audit;
mod audited;
mod body;
mod caller;
mod changes;
mod check;
mod client;
mod cluster;
mod connection;
mod console;
mod context;
mod credentials;
mod denial;
mod dispatch;
mod envelope;
mod forwarded;
mod gate;
mod gone;
mod large;
mod locks;
mod login;
mod long_poll;
mod manage;
mod members;
mod naming;
mod options;
mod probe;
mod raft;
mod response;
mod rights;
mod route;
mod subject;
mod table;
mod targets;
mod unreadable;
mod users;
mod v1;
mod v3;
mod views;

pub(crate) use self::connection::serve;
