// Marks the namespaces that have a policy.

import type { JSX } from "preact";

import { getPolicy, isPolicyKey, listPolicyNamespaces } from "../api/policy.ts";
import { useQuery, useServerEvents } from "../hooks/query.ts";
import { t } from "../i18n.ts";
import { arePermissionsSettled, can, canAnywhere } from "../permissions.ts";
import { Badge } from "./badge.tsx";
import { NamespaceLabel } from "./namespace.tsx";

function usePolicyExists(namespace: string) {
  const isAllowed = arePermissionsSettled.value && can("m", { namespace, kind: "configs" });
  return useQuery(async (signal) => isAllowed && (await getPolicy(namespace, signal)).exists, [namespace, isAllowed]);
}

/** Returns a test for whether a namespace is known to have a policy. */
export function useHasPolicy(current: string): (namespace: string) => boolean {
  const isAllowed = arePermissionsSettled.value && canAnywhere("m", "configs");
  const listed = useQuery(async (signal) => (isAllowed ? await listPolicyNamespaces(signal) : []), [isAllowed]);
  // The list omits a namespace in which the user may read only other groups.
  const exists = usePolicyExists(current);
  useServerEvents(
    () => {
      listed.refetch();
      exists.refetch();
    },
    ({ configs, again }) =>
      again.includes("configs") ||
      again.includes("access") ||
      configs.some((it) => isPolicyKey({ ...it, id: it.dataId })),
  );
  return (namespace) => listed.data?.includes(namespace) === true || (namespace === current && exists.data === true);
}

/** Names the namespace that a dialog writes configs to. */
export function TargetNamespace({ id }: { id: string }): JSX.Element {
  const exists = usePolicyExists(id);
  return (
    <span class="inline">
      <NamespaceLabel id={id} hasId />
      {exists.data === true && <Badge tone="warn">{t("hasPolicy")}</Badge>}
    </span>
  );
}
