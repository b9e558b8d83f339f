// The administration pages, which are bundled together and loaded on first use.

export { AccessPage } from "./access/access.tsx";
export { TokensPage } from "./access/tokens.tsx";
export { NamespacesPage } from "./cluster/namespaces.tsx";
export { IntegrationsPage } from "./integrations/integrations.tsx";
export { AuditPage } from "./operations/audit.tsx";
export { BackupPage } from "./operations/backup.tsx";
export { LocksPage } from "./operations/locks.tsx";
export { RestorePage } from "./operations/restore.tsx";
export { PolicyPage } from "./policy/policy.tsx";
