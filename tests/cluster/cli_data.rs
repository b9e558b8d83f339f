//! CLI commands for configurations, gray releases, services and namespaces.
