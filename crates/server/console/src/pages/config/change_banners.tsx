// The banners of a config that is in a rollout or frozen.

import type { JSX } from "preact";

import { type ConfigKey, keyParams } from "../../api/configs.ts";
import { getPolicy, type KeyPolicy, policyKey } from "../../api/policy.ts";
import { awaitsReview, listAllRollouts, obstacleOf, type Rollout } from "../../api/rollouts.ts";
import { Alert } from "../../components/alert.tsx";
import { displayName } from "../../display_name.ts";
import { type Query, usePolling, useQuery } from "../../hooks/query.ts";
import { formatDateTime, t } from "../../i18n.ts";
import { href, page } from "../../router.ts";
import { rolloutHref, rolloutName, STATE_TONES } from "../rollouts/labels.tsx";
import { useConfigEvents } from "./live_config.ts";
import { freezeTitle } from "./publish_options.tsx";

/** Requests for approval and freeze windows begin and end without a change event. */
const [ACTIVE_POLL_MS, IDLE_POLL_MS] = [3000, 30_000];
const MAX_BANNERS = 3;

export interface ChangeControl {
  policy: KeyPolicy | undefined;
  policyError: string | undefined;
  /** The config's open rollouts. A running one is first. */
  rollouts: Rollout[];
}

async function load(key: ConfigKey, signal: AbortSignal): Promise<ChangeControl> {
  const [status, open] = await Promise.all([
    getPolicy(key, signal),
    listAllRollouts({ ...keyParams(key), state: "open" }, signal),
  ]);
  const rollouts = open.toSorted((a, b) => Number(a.state === "pending") - Number(b.state === "pending"));
  return { policy: status.key ?? undefined, policyError: status.error ?? undefined, rollouts };
}

export function useChangeControl(key: ConfigKey): Query<ChangeControl> {
  const query = useQuery((signal) => load(key, signal), []);
  useConfigEvents(key, query.refetch);
  useConfigEvents(policyKey(key.namespace), query.refetch);
  usePolling(query.data?.rollouts.length ? ACTIVE_POLL_MS : IDLE_POLL_MS, query);
  return query;
}

function describe(rollout: Rollout): string {
  const { state, author, notBefore, step, strategy } = rollout;
  if (state !== "pending")
    return t(state === "paused" ? "bannerPaused" : "bannerRunning", { n: step ?? 1, all: strategy.steps.length });
  const who = displayName(author) || t("anonymousCaller");
  if (obstacleOf(rollout)) return t("bannerBlocked", { who });
  if (awaitsReview(rollout)) return t("bannerAwaitingReview", { who });
  return notBefore === null
    ? t("bannerPending", { who })
    : t("bannerScheduled", { who, time: formatDateTime(notBefore) });
}

export function ChangeBanners({ configKey, control }: { configKey: ConfigKey; control: ChangeControl }): JSX.Element {
  const { policy, policyError, rollouts } = control;
  const policyLink = page.value !== "policy" && (
    <a class="button small" href={href("policy", { ns: configKey.namespace })}>
      {t("viewPolicy")}
    </a>
  );
  return (
    <>
      {rollouts.slice(0, MAX_BANNERS).map((it) => (
        <Alert
          key={it.id}
          tone={STATE_TONES[it.state]}
          title={rolloutName(it.id)}
          actions={
            <a class="button small" href={rolloutHref(it)}>
              {t("viewRollout")}
            </a>
          }
        >
          {describe(it)}
        </Alert>
      ))}
      {policy?.freeze && (
        <Alert tone="warn" title={freezeTitle(policy.freeze)} actions={policyLink}>
          {policy.freeze.reason}
        </Alert>
      )}
      {policyError !== undefined && (
        <Alert tone="bad" title={t("policyInvalidTitle")} actions={policyLink}>
          <span lang="en">{policyError}</span>
        </Alert>
      )}
    </>
  );
}
