//! One valid request for every route and every gRPC request type, replayed as each role. No role sees
//! a marker that it may not see, no forbidden write takes effect, and every config write obeys the
//! namespace's policy.
//!
//! `access_table/requests` has one file per subject, in the format of [`table`]. `fixture.toml` has
//! the roles, the markers and the data. The files are read at run time, so an edit needs no build.
//!
//! Checks 1, 2, 11, 12 and 26 in tests/cluster/README.md.

mod coverage;
mod markers;
mod replay;
mod stage;
mod table;

/// Defines a test for each file in `requests`. Each test has its own node.
macro_rules! subjects {
    ($($name:ident),*) => {
        const SUBJECTS: &[&str] = &[$(stringify!($name)),*];
        $(
            #[tokio::test]
            async fn $name() {
                replay::run(stringify!($name)).await;
            }
        )*
    };
}

subjects!(
    accounts,
    ai_registry,
    applied_records,
    cluster,
    config_reads,
    config_views,
    config_writes,
    integrations,
    namespaces_and_locks,
    naming_reads,
    naming_writes,
    rollouts
);

#[test]
fn every_route_and_grpc_request_has_a_row() {
    coverage::check(SUBJECTS);
}
