//! CLI conventions and the cluster and access commands.
