// The namespace IDs that have configs or services, but were never created.

import type { JSX } from "preact";

import { getCounts } from "../../api/server.ts";
import { isUncreated, NamespaceLabel, uncreatedHint } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { href } from "../../router.ts";

export function UncreatedNamespaces(): JSX.Element | null {
  const counts = useQuery(getCounts, []);
  const rows = counts.data?.namespaces.filter((it) => isUncreated(it.id) && it.configs + it.services > 0) ?? [];
  if (rows.length === 0) return null;
  return (
    <Card title={t("uncreatedNamespaces")} isFlush>
      <table>
        <thead>
          <tr>
            {(["namespaceId", "clientConfigs", "clientServices", "description"] as const).map((it) => (
              <th key={it}>{t(it)}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map(({ id, configs, services }) => (
            <tr key={id}>
              <td>
                <a class="link" href={href(configs > 0 ? "configs" : "services", { ns: id })}>
                  <NamespaceLabel id={id} />
                </a>
              </td>
              <td data-label={t("clientConfigs")}>{formatNumber(configs)}</td>
              <td data-label={t("clientServices")}>{formatNumber(services)}</td>
              <td class="grow muted">{uncreatedHint(id)}</td>
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  );
}
