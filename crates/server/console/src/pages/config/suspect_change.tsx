// Links to the change that preceded a crash or a failed start.

import type { JSX } from "preact";

import type { Schemas } from "../../api/schema.ts";
import { t } from "../../i18n.ts";
import { rolloutHref } from "../rollouts/labels.tsx";
import { configHref } from "./links.ts";

export function SuspectChange({ change }: { change: Schemas["SuspectChange"] }): JSX.Element {
  const { namespace, group, dataId: id, revision, rollout, failedStarts } = change;
  const to = rollout
    ? rolloutHref({ namespace, id: rollout })
    : configHref({ namespace, group, id }, { tab: "history" });
  return (
    <span class="suspect-change">
      {t(failedStarts > 0 ? "suspectFailedStarts" : "suspectReceived", { n: failedStarts })}{" "}
      <a class="link" href={to}>
        {t(revision === null ? "suspectDeletion" : "suspectRevision", { name: id, revision: String(revision) })}
      </a>
    </span>
  );
}
