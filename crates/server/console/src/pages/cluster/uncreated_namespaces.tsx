// The namespace IDs that have configs, services or misconfigured clients, but were never created.

import type { JSX } from "preact";

import { findClients } from "../../api/clients.ts";
import { type Counts, listedConfigs } from "../../api/server.ts";
import { isUncreated, NamespaceLabel, uncreatedHint } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatNumber, formatSize, t } from "../../i18n.ts";
import { canAnywhere } from "../../permissions.ts";
import { href } from "../../router.ts";

/** Returns the namespaces in which clients request something that does not exist. */
async function requestedNamespaces(signal: AbortSignal): Promise<Set<string>> {
  if (!canAnywhere("r")) return new Set();
  const { clients } = await findClients({ problems: true }, signal);
  return new Set(
    clients.flatMap((it) => it.findings).flatMap((it) => (it.kind === "missing" ? it.item.namespace : [])),
  );
}

/** The size that counts against the data quota, if the user may see it. */
export function SizeCell({ bytes }: { bytes: number | null | undefined }): JSX.Element {
  return <td data-label={t("dataSize")}>{typeof bytes === "number" ? formatSize(bytes) : "–"}</td>;
}

export function UncreatedNamespaces({ counts }: { counts: Counts["namespaces"] }): JSX.Element | null {
  const requested = useQuery(requestedNamespaces, []);
  const used = counts
    .filter((it) => it.configs + it.services > 0)
    .map((it) => ({ id: it.id, configs: listedConfigs(it), services: it.services, bytes: it.bytes }));
  const empty = [...(requested.data ?? [])].filter((id) => !used.some((it) => it.id === id));
  const all = [...used, ...empty.map((id) => ({ id, configs: 0, services: 0, bytes: 0 }))];
  const rows = all.filter((it) => isUncreated(it.id));
  if (rows.length === 0) return null;
  return (
    <Card title={t("uncreatedNamespaces")} isFlush>
      <table>
        <thead>
          <tr>
            {(["namespaceId", "overviewConfigs", "overviewServices", "dataSize", "description"] as const).map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(({ id, configs, services, bytes }) => (
            <tr key={id}>
              <td>
                <a
                  class="link"
                  href={href(configs > 0 ? "configs" : services > 0 ? "services" : "clients", { ns: id })}
                >
                  <NamespaceLabel id={id} />
                </a>
              </td>
              <td data-label={t("overviewConfigs")}>{formatNumber(configs)}</td>
              <td data-label={t("overviewServices")}>{formatNumber(services)}</td>
              <SizeCell bytes={bytes} />
              <td class="grow muted">{uncreatedHint(id)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  );
}
