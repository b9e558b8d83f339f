//! The HTTP server. [`connection`] accepts connections, [`table`] finds a request's route, [`gate`]
//! authenticates and authorizes the caller, and [`dispatch`] calls the handler.
//!
//! The server has its own accept loop over hyper's `http1`. That keeps waiting long polls cheap,
//! and is the only way to get a header timeout and a connection limit.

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
