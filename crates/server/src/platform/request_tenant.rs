//! The namespace or user to which the buffers and queues count the current request.
//!
//! One task serves each connection, so the tenant is a task-local value, and the operations between a
//! handler and a queue need no parameter for it. Background tasks are [`Tenant::Unassigned`].

use std::cell::RefCell;

use quorate_core::capacity::Tenant;

tokio::task_local! {
    static REQUESTER: RefCell<Requester>;
}

#[derive(Clone)]
struct Requester {
    tenant: Tenant,
    /// The tenant of the user, even if the request has a namespace.
    user: Tenant,
}

fn requester() -> Requester {
    let outside = |_| Requester { tenant: Tenant::Unassigned, user: Tenant::Unassigned };
    REQUESTER.try_with(|it| it.borrow().clone()).unwrap_or_else(outside)
}

pub(crate) fn current() -> Tenant {
    REQUESTER.try_with(|it| it.borrow().tenant.clone()).unwrap_or(Tenant::Unassigned)
}

/// Returns the tenant of the current user, or [`Tenant::Unassigned`] for an anonymous caller.
pub(super) fn current_user() -> Tenant {
    requester().user
}

/// Makes the namespace the current tenant, or the user if there is none.
pub(crate) fn set(namespace: Option<&str>, user: &str) {
    let _outside_connection = REQUESTER.try_with(|requester| {
        let requester = &mut *requester.borrow_mut();
        // Most connections have one user and one tenant, so avoid an allocation for each request.
        if !matches!(&requester.user, Tenant::User(name) if user == &**name) {
            requester.user = Tenant::user(user);
        }
        match (namespace, &requester.tenant) {
            (Some(id), Tenant::Namespace(current)) if id == &**current => {}
            (Some(id), _) => requester.tenant = Tenant::namespace(id),
            (None, _) => requester.tenant.clone_from(&requester.user),
        }
    });
}

/// Passes the current tenant on to a new task.
pub(crate) fn in_task<F: Future>(task: F) -> impl Future<Output = F::Output> {
    REQUESTER.scope(RefCell::new(requester()), task)
}

/// Passes the current tenant on to work for another thread.
pub(crate) fn in_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let requester = RefCell::new(requester());
    move || REQUESTER.sync_scope(requester, work)
}
