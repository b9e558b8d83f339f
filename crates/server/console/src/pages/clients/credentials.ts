// Describes old passwords and expiring API tokens.

import type { Schemas } from "../../api/schema.ts";
import { formatDateTime, t } from "../../i18n.ts";

export function expiryText({ tokenId, expiresMs }: Schemas["ExpiringCredential"]): string {
  const time = formatDateTime(expiresMs);
  return tokenId ? t("clientTokenExpires", { id: tokenId, time }) : t("clientPasswordExpires", { time });
}
