//! Tests of the HTTP server: request handling, proxies, the console and the query API.

mod allowed_hosts;
mod body_errors;
mod console;
mod costly_input;
mod error_codes;
mod field_limits;
mod openapi;
mod parameters;
mod query_api;
mod request_handling;
mod server_list;
mod trusted_proxies;
mod unread_bodies;
