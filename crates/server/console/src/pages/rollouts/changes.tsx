// The diff of each config in a rollout.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type ConfigKey, getConfig } from "../../api/configs.ts";
import { type RolloutChange, getRolloutDiff, type Rollout } from "../../api/rollouts.ts";
import { Badge } from "../../components/badge.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { showError } from "../../components/toast.tsx";
import { configDraftKey, drafts, EMPTY_VERSION, newDraftKey, setDraft, versionOf } from "../../drafts.ts";
import { useQuery } from "../../hooks/query.ts";
import { formatNumber, t } from "../../i18n.ts";
import { METADATA_FIELDS } from "../../merge/conflict.ts";
import { can } from "../../permissions.ts";
import { href, navigate } from "../../router.ts";
import { configHref } from "../config/links.ts";
import { TextDiffView } from "../config/masked_diff.tsx";
import { Differences, fieldLabel } from "../config/metadata_diff.tsx";
import { MaskingNotice, showRevealed } from "../config/reveal.tsx";

const TONES = { create: "good", update: "neutral", remove: "bad" } as const;
/** Up to this many diffs are open at first. */
const MAX_EXPANDED = 5;

/** Returns the console's name of a metadata field, or `undefined` if the console does not edit it. */
const editableField = (field: string) => METADATA_FIELDS.find((it) => it === (field === "app" ? "application" : field));

/** Names the version that a rollout replaces. */
const baseName = ({ state, waiting }: Rollout) =>
  state !== "pending" ? "previousVersion" : waiting?.obstacle === "key_changed" ? "baseVersion" : "currentVersion";

const metadataRows = ({ metadata }: RolloutChange) =>
  metadata.map(({ field, before, after }) => {
    const known = editableField(field);
    return { label: known === undefined ? field : fieldLabel(known), from: before, to: after };
  });

/** Opens a change that was rejected or rolled back as a draft. Versions published since are merged at its review. */
async function editAsDraft(rollout: Rollout, key: ConfigKey, shown: RolloutChange): Promise<void> {
  // A masked view must never become a draft. The server audits this request as a reveal.
  const changes = shown.diff?.isMasked ? await getRolloutDiff(rollout.id, true) : [shown];
  const { diff, metadata, type } = changes.find((it) => it.group === key.group && it.dataId === key.id) ?? shown;
  if (diff?.isMasked !== false || diff.after === null) throw new Error(t("rolloutContentDropped"));
  const live = await getConfig(key);
  const unchanged = versionOf(live ?? { ...EMPTY_VERSION, type });
  const origin = { ...unchanged, content: diff.before ?? "" };
  const edited = { ...unchanged, content: diff.after, encryptedDataKey: "" };
  for (const { field, before, after } of metadata) {
    const known = editableField(field);
    if (known !== undefined) [origin[known], edited[known]] = [before, after];
  }
  if (diff.before === null && live === undefined) {
    const to = { group: key.group, id: key.id };
    setDraft(newDraftKey(key.namespace, key.group, key.id), { ...edited, to });
    return navigate(href("new", { ns: key.namespace, ...to }));
  }
  // Ciphertext cannot be edited.
  if (!live?.encryptedDataKey) {
    setDraft(configDraftKey(key), { ...edited, origin: diff.before === null ? undefined : origin });
  }
  navigate(configHref(key));
  if (shown.diff?.isMasked) showRevealed([key]);
}

function Change({
  rollout,
  change,
  isExpanded,
}: {
  rollout: Rollout;
  change: RolloutChange;
  isExpanded: boolean;
}): JSX.Element {
  const [isOpen, setOpen] = useState(isExpanded);
  const { group, dataId: id, operation, type, diff } = change;
  const key = { namespace: rollout.namespace, group, id };
  const hasDraft = [configDraftKey(key), newDraftKey(key.namespace, group, id)].some((it) => it in drafts.value);
  const isEditable =
    (rollout.state === "rolled_back" || rollout.state === "rejected") &&
    operation !== "remove" &&
    diff?.mayReveal === true &&
    !change.metadata.some((it) => it.field === "encryptedDataKey") &&
    !hasDraft &&
    can("w", { namespace: key.namespace, kind: "configs" });
  const edit = () => void editAsDraft(rollout, key, change).catch(showError);
  return (
    <details class="rollout-change" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <strong class="mono">{id}</strong> <span class="muted">{group}</span>{" "}
        <Badge tone={TONES[operation]}>{t(`planned_${operation}`)}</Badge>
      </summary>
      {isOpen && (
        <div class="stack">
          <Differences rows={metadataRows(change)} />
          {diff?.isChanged === false && !diff.isMasked && <p class="muted">{t("contentUnchanged")}</p>}
          {diff === null ? (
            <p class="muted">{t("rolloutContentDropped")}</p>
          ) : (
            <TextDiffView
              id={id}
              type={type}
              names={[t(baseName(rollout)), t("newVersion")]}
              diff={diff}
            />
          )}
          <div class="inline">
            <a class="button small" href={configHref(key)}>
              {t("openConfig")}
            </a>
            {isEditable && (
              <button type="button" class="button small" onClick={edit}>
                {t("editAsDraft")}
              </button>
            )}
          </div>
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
                rollout={rollout}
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
