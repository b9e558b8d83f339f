// URLs of a config's pages, and file downloads.

import type { ConfigKey } from "../../api/configs.ts";
import { href, type QueryParams } from "../../router.ts";

export const configHref = ({ namespace, group, id }: ConfigKey, query: QueryParams = {}): string =>
  href("config", { ns: namespace, group, id, ...query });

export function saveFile(name: string, content: Blob): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(content);
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
