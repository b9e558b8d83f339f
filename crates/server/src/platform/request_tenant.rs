//! The namespace or user to which the buffers and queues count the current request.
//!
//! One task serves each connection, so the tenant is a task-local value, and the operations between a
//! handler and a queue need no parameter for it. Background tasks are [`Tenant::Unassigned`].

use std::cell::RefCell;

use quorate_core::capacity::Tenant;

tokio::task_local! {
    static TENANT: RefCell<Tenant>;
}

pub(crate) fn current() -> Tenant {
    TENANT.try_with(|tenant| tenant.borrow().clone()).unwrap_or(Tenant::Unassigned)
}

/// Makes the namespace the current tenant, or the user if there is none.
pub(crate) fn set(namespace: Option<&str>, user: &str) {
    let _outside_connection = TENANT.try_with(|tenant| {
        // Most connections have one tenant, so avoid an allocation for each request.
        let is_same = match &*tenant.borrow() {
            Tenant::Namespace(id) => namespace == Some(id),
            Tenant::User(name) => namespace.is_none() && user == &**name,
            Tenant::Unassigned => false,
        };
        if !is_same {
            tenant.replace(namespace.map_or_else(|| Tenant::user(user), Tenant::namespace));
        }
    });
}

/// Passes the current tenant on to a new task.
pub(crate) fn in_task<F: Future>(task: F) -> impl Future<Output = F::Output> {
    TENANT.scope(RefCell::new(current()), task)
}

/// Passes the current tenant on to work for another thread.
pub(crate) fn in_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let tenant = RefCell::new(current());
    move || TENANT.sync_scope(tenant, work)
}
