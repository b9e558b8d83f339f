// Confirmation dialog for deleting configs of one namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { ApiError, errorMessage, isConflict } from "../../api/client.ts";
import type { ConfigKey } from "../../api/configs.ts";
import { storedDraft } from "../../api/reach.ts";
import { getLastReaders, type ReadersReport } from "../../api/usage.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { configFacts, namespaceFact } from "../../components/facts.tsx";
import { namespaceName } from "../../components/namespace.tsx";
import { observationText } from "../../components/usage.tsx";
import { type Query, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { namespace } from "../../router.ts";
import { TextDiffView } from "./masked_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { ReachNotes } from "./reach_notes.tsx";
import { notifiedBy, Recipients } from "./recipients.tsx";
import { ConfigNames, showOutcome } from "./undo.tsx";
import { describeUse, hasUse } from "./usage.tsx";

function UsageNotice({ query: { data, error } }: { query: Query<ReadersReport> }): JSX.Element | null {
  if (error !== undefined) return <Alert tone="warn">{t("usageUnchecked", { reason: errorMessage(error) })}</Alert>;
  if (data === undefined) return null;
  const { configs, silentNodes } = data;
  const n = configs.filter(hasUse).length;
  return (
    <p class={n + silentNodes > 0 ? "text-warn" : "muted"}>
      {configs.length === 1 ? configs.map(describeUse) : t("usageSomeUsed", { n, total: configs.length })}{" "}
      {silentNodes > 0 && t("resultsIncomplete", { n: silentNodes })} <span class="muted">{observationText(data)}</span>
    </p>
  );
}

const usageLine = ({ use }: { use: string }): JSX.Element => <div class="text-warn">{use}</div>;

/** Lists the configs with their use. Used ones come first, because the list scrolls. */
function UsedNames({ configs, report }: { configs: ConfigKey[]; report: ReadersReport | undefined }): JSX.Element {
  const rows = configs.map(({ namespace: ns, group, id }, index) => {
    const use = report?.configs[index];
    return { namespace: ns, group, id, use: use && hasUse(use) ? describeUse(use) : "" };
  });
  const sorted = rows.toSorted((a, b) => Number(a.use === "") - Number(b.use === ""));
  return <ConfigNames configs={sorted} detail={usageLine} />;
}

interface DeleteProps {
  configs: (ConfigKey & { md5: string | null })[];
  onDeleted?: () => void;
  onClose: () => void;
}

export function DeleteDialog({ onDeleted, onClose, ...props }: DeleteProps): JSX.Element {
  // Delete only the versions that were shown when the dialog opened.
  const [configs] = useState(props.configs);
  const [note, setNote] = useState("");
  const single = configs.length === 1 ? configs[0] : undefined;
  const ns = configs[0]?.namespace ?? namespace.value;
  // The positions of those that changed afterward. The dialog shows the last one, as the new plan saw it.
  const [changed, setChanged] = useState<number[]>([]);
  const writes = configs.map((it, at) => ({
    key: it,
    live: changed.includes(at) ? { md5: null } : it,
    desired: undefined,
  }));
  const diffs = changed.length > 0 ? "all" : undefined;
  const plan = usePublishPlan(configs, { writes: () => writes, edition: changed, diffs });
  const planned = plan.server.shown?.changes ?? [];
  const reviewed = planned[changed.at(-1) ?? -1];
  // Another user has deleted the others.
  const remaining = configs.filter((_, at) => planned[at]?.action !== "unchanged");
  const isGone = remaining.length === 0;
  const names = { n: remaining.length, name: single?.id ?? "", namespace: namespaceName(ns) };
  const usage = useQuery((signal) => getLastReaders(configs, signal), []);
  const remove = async () => {
    try {
      const outcome = await plan.submit(writes, note);
      if (outcome.rollout === undefined) onDeleted?.();
      showOutcome(t(single ? "deletedOne" : "deletedMany", names), outcome);
    } catch (cause) {
      const at = cause instanceof ApiError && isConflict(cause) ? cause.part - 1 : -1;
      if (configs[at] === undefined) throw cause;
      setChanged([...changed, at]);
      throw new Error(t("deleteConflict", { name: configs[at].id }), { cause });
    }
  };
  return (
    <ConfirmDialog
      title={t(single ? "deleteOneTitle" : "deleteManyTitle", names)}
      action={plan.isRollout && plan.action ? plan.action : t("remove")}
      size={reviewed?.diff ? "large" : plan.choices.length > 1 ? "medium" : "small"}
      facts={single ? configFacts(single) : [namespaceFact(ns)]}
      isDangerous
      isReady={plan.isReady && !isGone && !usage.isLoading && isValidNote(note)}
      onDone={remove}
      onClose={onClose}
    >
      {!single && <UsedNames configs={configs} report={usage.data} />}
      <p>
        {t(single ? "deleteOneDetail" : "deleteManyDetail")}{" "}
        {single && Boolean(planned[0]?.grayReleases.length) && t("deleteStopsGray")}
      </p>
      {single && <Recipients listeners={notifiedBy(plan.server.shown)} />}
      {isGone && <Alert tone="warn">{t("configNotFound")}</Alert>}
      {reviewed?.diff && (
        <TextDiffView
          id={reviewed.id}
          type="text"
          names={[t("currentVersion"), t("operation_deleted")]}
          diff={reviewed.diff}
        />
      )}
      <UsageNotice query={usage} />
      <ReachNotes subject={() => ({ drafts: configs.map((it) => storedDraft(it, "absent")) })} />
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}
