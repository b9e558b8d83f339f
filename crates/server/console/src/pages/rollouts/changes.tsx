// The diff of each config in a rollout.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ChangeDiff, getRolloutDiff, type Rollout } from "../../api/rollouts.ts";
import { Badge } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { useQuery } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { configHref } from "../config/links.ts";
import { TextDiffView } from "../config/masked_diff.tsx";
import { MaskingNotice } from "../config/reveal.tsx";

const TONES = { create: "good", update: "neutral", remove: "bad" } as const;
/** Up to this many diffs are open at first. */
const MAX_EXPANDED = 5;

function Change({
  namespace,
  change,
  isExpanded,
}: {
  namespace: string;
  change: ChangeDiff;
  isExpanded: boolean;
}): JSX.Element {
  const [isOpen, setOpen] = useState(isExpanded);
  const { group, dataId: id, operation, type, diff } = change;
  return (
    <details class="rollout-change" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <strong class="mono">{id}</strong> <span class="muted">{group}</span>{" "}
        <Badge tone={TONES[operation]}>{t(`planned_${operation}`)}</Badge>
      </summary>
      {isOpen && (
        <div class="stack">
          {diff === null ? (
            <p class="muted">{t("rolloutContentDropped")}</p>
          ) : (
            <TextDiffView id={id} type={type ?? "text"} names={[t("previousVersion"), t("newVersion")]} diff={diff} />
          )}
          <p>
            <a class="link" href={configHref({ namespace, group, id })}>
              {t("openConfig")}
            </a>
          </p>
        </div>
      )}
    </details>
  );
}

export function ChangesCard({ rollout }: { rollout: Rollout }): JSX.Element {
  const [isRevealed, setRevealed] = useState(false);
  const query = useQuery((signal) => getRolloutDiff(rollout.id, isRevealed, signal), [isRevealed]);
  const count = rollout.changes.length;
  return (
    <Card title={t("changes")} actions={count > 1 && <span class="muted">{formatNumber(count)}</span>} isFlush>
      <LoadState query={query}>
        {(changes) => (
          <>
            {(isRevealed || changes.some((it) => it.diff?.isMasked)) && (
              <MaskingNotice
                isRevealed={isRevealed}
                mayReveal={changes.every((it) => it.diff?.mayReveal !== false)}
                onToggle={() => setRevealed(!isRevealed)}
              />
            )}
            {changes.map((it) => (
              <Change
                key={`${it.group} ${it.dataId}`}
                namespace={rollout.namespace}
                change={it}
                isExpanded={count <= MAX_EXPANDED}
              />
            ))}
          </>
        )}
      </LoadState>
    </Card>
  );
}
