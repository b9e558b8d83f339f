// The causes of instance changes and outages.

import { t } from "./i18n.ts";

const CAUSES = [
  "client_request",
  "deregistered",
  "replaced",
  "connection_closed",
  "heartbeat_expired",
  "heartbeat_resumed",
  "permission_revoked",
  "node_lost",
  "health_check",
  "operator",
] as const;

/** Translates a cause. The code of a newer release is shown as it is. */
export function causeText(code: string): string {
  const known = CAUSES.find((it) => it === code);
  return known === undefined ? code : t(`instanceCause_${known}`);
}
