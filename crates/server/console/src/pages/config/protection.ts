// Determines what stands between the user and a direct write of some configs.

import type { ConfigKey } from "../../api/configs.ts";
import type { Plan } from "../../api/plan.ts";
import { type Freeze, getPolicy } from "../../api/policy.ts";
import { listAllRollouts, type Rollout } from "../../api/rollouts.ts";
import { mapLimited } from "../../concurrency.ts";

/** The strictest requirements among the configs. */
export interface Protection {
  approvals: number;
  strategy: string | undefined;
  freeze: Freeze | undefined;
  /** Whether the user may publish all of the configs in an emergency. */
  canBypass: boolean;
  /** A running or paused rollout, which blocks every other write of its configs. */
  lockedBy: Pick<Rollout, "namespace" | "id"> | undefined;
}

/** Returns the protection that a plan reports. Without a plan there is none. */
export function protectionOf(plan: Plan | undefined): Protection {
  const { approvals = 0, strategy, freeze, mayBypass = false } = plan?.policy ?? {};
  const locks = plan?.changes.flatMap(({ namespace, rollouts }) =>
    rollouts.filter((it) => it.state !== "pending").map(({ id }) => ({ namespace, id })),
  );
  return {
    approvals,
    strategy: strategy ?? undefined,
    freeze: freeze ?? undefined,
    canBypass: mayBypass,
    lockedBy: locks?.[0],
  };
}

export const isProtected = ({ approvals, strategy, freeze }: Protection): boolean =>
  approvals > 0 || strategy !== undefined || freeze !== undefined;

const includesConfig = (rollout: Rollout, { namespace, group, id }: ConfigKey): boolean =>
  rollout.namespace === namespace && rollout.changes.some((it) => it.group === group && it.dataId === id);

/** Reads the protection for a write whose route has no plan: stopping a gray release, or a restore. */
export async function loadProtection(keys: readonly ConfigKey[], signal?: AbortSignal): Promise<Protection> {
  const namespaces = [...new Set(keys.map((it) => it.namespace))];
  const [policies, running] = await Promise.all([
    mapLimited(namespaces, (it) => getPolicy(it, signal)),
    // A user who cannot list rollouts learns of one from the server's response to the write.
    listAllRollouts({ state: "running,paused" }, signal).catch(() => []),
  ]);
  const governed = keys.filter((it) => policies[namespaces.indexOf(it.namespace)]?.exists);
  const rules = (await mapLimited(governed, (it) => getPolicy(it, signal))).flatMap((it) => it.key ?? []);
  return {
    approvals: Math.max(0, ...rules.map((it) => it.approvals)),
    strategy: rules.find((it) => it.strategy !== null)?.strategy ?? undefined,
    freeze: rules.flatMap((it) => it.freeze ?? []).toSorted((a, b) => b.until - a.until)[0],
    canBypass: rules.every((it) => it.canBypass),
    lockedBy: running.find((rollout) => keys.some((key) => includesConfig(rollout, key))),
  };
}
