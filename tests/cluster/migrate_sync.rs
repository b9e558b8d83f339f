//! Two-way synchronization by `migrate follow`.
