// Promotes the selected keys of a config to another namespace.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { type ConfigKey, type ConfigSummary, type ConfigWrite, getConfig } from "../../api/configs.ts";
import { isPolicyKey } from "../../api/policy.ts";
import { type Obstacle, planPromotion, type Promotion } from "../../api/promotion.ts";
import { Alert } from "../../components/alert.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { hasQuorum } from "../../status.ts";
import { KeyChanges, SecretWarning } from "./key_changes.tsx";
import { TextDiffView } from "./masked_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { MaskingNotice } from "./reveal.tsx";
import { showOutcome } from "./undo.tsx";

function explain({ code, subject }: Obstacle): string {
  if (code === "hidden") return t(`hidden_${subject}`);
  if (typeof subject !== "object") return t(`obstacle_${code}`, { name: subject ?? "" });
  const problem = t(`obstacle_${code}`, { name: subject.format });
  return subject.line === null ? problem : `${problem} ${t("promotionErrorLine", { line: subject.line })}`;
}

/** Returns the write of a result. Fails if either config has changed since the user saw the changes. */
async function toWrite(source: ConfigKey, key: ConfigKey, result: Promotion, shown?: Promotion): Promise<ConfigWrite> {
  const { content, sourceMd5, targetMd5 } = result;
  // An existing target keeps its metadata.
  const base = await getConfig(targetMd5 === null ? source : key);
  if (content === null || base === undefined || sourceMd5 !== shown?.sourceMd5 || targetMd5 !== shown.targetMd5) {
    throw new Error(t("promotionConflict"));
  }
  return { key, live: targetMd5 === null ? undefined : { md5: targetMd5 }, desired: { ...base, content } };
}

interface PromoteProps {
  source: ConfigSummary;
  to: string;
  /** Called when the comparison is outdated. */
  onChanged: () => void;
  onClose: () => void;
}

export function PromoteDialog({ source, to, onChanged, onClose }: PromoteProps): JSX.Element {
  const target = { namespace: to, group: source.group, id: source.id };
  const [reveal, setReveal] = useState(false);
  const [chosen, setChosen] = useState<ReadonlySet<string>>();
  const [note, setNote] = useState("");
  const initial = useQuery((signal) => planPromotion(source, target, { reveal }, signal), [reveal]);
  const changes = initial.data?.changes ?? [];
  const selected = changes.filter((it) => chosen?.has(it.key) ?? it.isSelected);
  const keys = selected.map((it) => it.key);
  const preview = useQuery(
    async (signal) => (initial.data && chosen ? planPromotion(source, target, { keys, reveal }, signal) : initial.data),
    [initial.data, chosen],
  );
  const isNew = initial.data?.targetMd5 === null;
  const plan = usePublishPlan([target], { offers: "all", canStage: !isNew && !isPolicyKey(target) });
  const names = { name: source.id, namespace: namespaceName(to) };
  const toggle = (key: string) =>
    setChosen(new Set(keys.includes(key) ? keys.filter((it) => it !== key) : [...keys, key]));
  const submit = async () => {
    try {
      const result = await planPromotion(source, target, { keys, reveal, withContent: true });
      const write = await toWrite(source, target, result, initial.data);
      showOutcome(t("promotedKeys", names), await plan.submit([write], note));
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("promotionConflict"), { cause }) : cause;
    } finally {
      onChanged();
    }
  };
  const facts = [
    { label: t("compareSource"), value: <NamespaceLabel id={source.namespace} hasId /> },
    { label: t("compareTarget"), value: <NamespaceLabel id={to} hasId /> },
    { label: t("group"), value: source.group },
  ];
  const isMasked =
    initial.data?.obstacle?.code === "hidden" ||
    changes.some((it) => it.isSecret) ||
    (initial.data?.diff ?? preview.data?.diff)?.isMasked === true;
  const captions = [t("currentVersion"), t("promotionResult")] as const;
  return (
    <ConfirmDialog
      title={t("promoteKeysTitle", names)}
      action={plan.action ?? t("promoteKeysAction")}
      facts={facts}
      size="large"
      isDangerous={plan.isEmergency || selected.some((it) => it.isSecret)}
      isReady={Boolean(preview.data?.diff) && plan.isReady && isValidNote(note) && hasQuorum.value}
      onDone={submit}
      onClose={onClose}
    >
      {(isMasked || reveal) && <MaskingNotice isRevealed={reveal} mayReveal onToggle={() => setReveal(!reveal)} />}
      {changes.length > 0 && (
        <>
          <p>{isNew ? t("promotionCreates") : t("promotionCount", { n: keys.length, total: changes.length })}</p>
          <KeyChanges changes={changes} selected={new Set(keys)} onToggle={toggle} />
          <SecretWarning changes={preview.data?.changes.filter((it) => it.isSelected) ?? selected} />
        </>
      )}
      <LoadState query={initial.data ? preview : initial}>
        {(result) => (
          <>
            {result?.obstacle && <Alert tone="warn">{explain(result.obstacle)}</Alert>}
            {result?.obstacle === null && changes.length === 0 && <p>{t("promotionEqual")}</p>}
            {result?.diff && <TextDiffView id={source.id} type={source.type} names={captions} diff={result.diff} />}
          </>
        )}
      </LoadState>
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}
