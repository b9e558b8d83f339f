// Promotes the selected keys of a config to another namespace.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { errorMessage, isConflict } from "../../api/client.ts";
import { type ConfigKey, type ConfigWrite, getConfig } from "../../api/configs.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { isPolicyKey } from "../../api/policy.ts";
import { listPairs, type Obstacle, planPromotion, type Promotion } from "../../api/promotion.ts";
import { textDraft } from "../../api/reach.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog, Dialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { NamespaceLabel, namespaceName } from "../../components/namespace.tsx";
import { TargetNamespace } from "../../components/policy_mark.tsx";
import { nameError } from "../../config_fields.ts";
import { typeToSend } from "../../formats.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { useCan } from "../../permissions.ts";
import { hasQuorum } from "../../status.ts";
import { KeyChanges, SecretWarning, unmaskedKeys } from "./key_changes.tsx";
import { saveFile } from "./links.ts";
import { TextDiffView } from "./masked_diff.tsx";
import { isValidNote, NoteField } from "./note_field.tsx";
import { pairName } from "./planned_changes.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { ReachNotes } from "./reach_notes.tsx";
import { MaskingNotice } from "./reveal.tsx";
import { showOutcome } from "./undo.tsx";

function explain(obstacle: Obstacle): string {
  if (!("subject" in obstacle)) return t(`obstacle_${obstacle.code}`);
  const { code, subject } = obstacle;
  if (code === "hidden") return t(`hidden_${subject}`);
  if (typeof subject !== "object") return t(`obstacle_${code}`, { name: subject });
  const problem = t(`obstacle_${code}`, { name: subject.format });
  return subject.line === null ? problem : `${problem} ${t("promotionErrorLine", { line: subject.line })}`;
}

/** Returns the content of a result. Fails if either config has changed since the user saw the changes. */
function contentOf({ content, sourceMd5, targetMd5 }: Promotion, shown?: Promotion): string {
  if (content === null || sourceMd5 !== shown?.sourceMd5 || targetMd5 !== shown.targetMd5) {
    throw new Error(t("promotionConflict"));
  }
  return content;
}

async function toWrite(source: ConfigKey, key: ConfigKey, content: string, md5: string | null): Promise<ConfigWrite> {
  // An existing target keeps its metadata.
  const base = await getConfig(md5 === null ? source : key);
  if (base?.encryptedDataKey !== "") throw new Error(t("promotionConflict"));
  if (md5 === null) return { key, live: undefined, desired: { ...base, content } };
  return { key, live: { md5 }, desired: { ...base, content, type: typeToSend(key.id, base.type) } };
}

/** Avoids a comparison per keystroke in the target's data ID. */
const DEBOUNCE_MS = 300;

interface PromoteProps {
  source: ConfigKey & { type: string };
  to: string;
  /** The data ID of the target, until the user edits it. */
  initialId: string;
  /** Called when the comparison is outdated. */
  onChanged?: () => void;
  onClose: () => void;
}

export function PromoteDialog({ source, to, initialId, onChanged, onClose }: PromoteProps): JSX.Element {
  const [typedId, setTypedId] = useState(initialId);
  const [id, setId] = useState(initialId);
  const target = { namespace: to, group: source.group, id };
  const [reveal, setReveal] = useState(false);
  const [chosen, setChosen] = useState<ReadonlySet<string>>(new Set());
  const wantedId = typedId.trim();
  useEffect(() => {
    if (wantedId === id || nameError("dataId", wantedId) !== undefined) return undefined;
    const timer = setTimeout(() => {
      // The selection and the reveal apply to one target.
      setChosen(new Set());
      setReveal(false);
      setId(wantedId);
    }, DEBOUNCE_MS);
    return () => clearTimeout(timer);
  }, [wantedId, id]);
  const [downloadError, setDownloadError] = useState("");
  const mayWrite = useCan(target)("w");
  const [note, setNote] = useState("");
  const initial = useQuery((signal) => planPromotion(source, target, { keys: [], reveal }, signal), [reveal, id]);
  const idError = nameError("dataId", wantedId, wantedId === id && initial.error);
  const isNameRejected = nameError("dataId", id, initial.error) !== undefined;
  const changes = initial.data?.changes ?? [];
  const selected = changes.filter((it) => chosen.has(it.key));
  const keys = selected.map((it) => it.key);
  const preview = useQuery(
    async (signal) => (keys.length > 0 ? planPromotion(source, target, { keys, reveal }, signal) : initial.data),
    [initial.data, chosen],
  );
  const promoted = preview.data?.changes.filter((it) => chosen.has(it.key)) ?? selected;
  const mistakes = unmaskedKeys(promoted).join();
  const isNew = initial.data?.targetMd5 === null;
  const loadWrites = async () => {
    const result = await planPromotion(source, target, { keys, reveal, withContent: true });
    return [await toWrite(source, target, contentOf(result, initial.data), result.targetMd5)];
  };
  const plan = usePublishPlan([target], {
    offers: "all",
    canStage: !isNew && !isPolicyKey(target),
    writes: () => (keys.length > 0 ? loadWrites() : []),
    edition: preview.data,
    mistakes,
  });
  const names = { name: pairName({ id, sourceId: source.id }), namespace: namespaceName(to) };
  const toggle = (key: string) =>
    setChosen(new Set(keys.includes(key) ? keys.filter((it) => it !== key) : [...keys, key]));
  const submit = async () => {
    try {
      showOutcome(t("promotedKeys", names), await plan.submit(await loadWrites(), note));
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("promotionConflict"), { cause }) : cause;
    } finally {
      onChanged?.();
    }
  };
  const download = () => {
    setDownloadError("");
    // The file is not masked, so the request is a reveal, which the server audits.
    planPromotion(source, target, { keys, reveal: true, withContent: true })
      .then((it) => saveFile(id, new Blob([contentOf(it, initial.data)], { type: "application/octet-stream" })))
      .catch((cause: unknown) => setDownloadError(errorMessage(cause)));
  };
  const reachSubject = async (signal: AbortSignal) => {
    // As in `submit`, the content only goes back to the server, and is never shown.
    const { content, targetMd5 } = await planPromotion(source, target, { keys, withContent: true }, signal);
    return { drafts: content === null ? [] : [textDraft(target, content, targetMd5 === null ? source.type : "")] };
  };
  const ordinary = changes.filter((it) => !it.isSecret && it.kind !== "removed").map((it) => it.key);
  const hasResult = wantedId === id && keys.length > 0 && Boolean(preview.data?.diff);
  const facts = [
    { label: t("compareSource"), value: <NamespaceLabel id={source.namespace} hasId /> },
    { label: t("compareTarget"), value: <TargetNamespace id={to} /> },
    { label: t("group"), value: source.group },
  ];
  const isMasked =
    initial.data?.obstacle?.code === "hidden" ||
    changes.some((it) => it.isSecret) ||
    (initial.data?.diff ?? preview.data?.diff)?.isMasked === true;
  // Whatever publishes the downloaded file does not know the rules of the source.
  const force = mistakes === "" ? undefined : plan.server.force;
  const captions = [t("currentVersion"), t("promotionResult")] as const;
  return (
    <ConfirmDialog
      title={t("promoteKeysTitle", names)}
      action={plan.action ?? t("promoteKeysAction")}
      facts={facts}
      size="large"
      isDangerous={plan.isEmergency || selected.some((it) => it.isSecret)}
      isReady={hasResult && mayWrite && plan.isReady && isValidNote(note) && hasQuorum.value}
      onDone={submit}
      onClose={onClose}
    >
      <Field label={t("promotionTargetId")} value={typedId} error={idError} isRequired onInput={setTypedId} />
      {(isMasked || reveal) && <MaskingNotice isRevealed={reveal} mayReveal onToggle={() => setReveal(!reveal)} />}
      {changes.length > 0 && (
        <>
          <p>
            {isNew ? t("promotionCreates") : t("promotionCount", { n: keys.length, total: changes.length })}{" "}
            <button type="button" class="link" onClick={() => setChosen(new Set(keys.length > 0 ? [] : ordinary))}>
              {t(keys.length > 0 ? "promotionSelectNone" : "promotionSelectAll")}
            </button>
          </p>
          <KeyChanges changes={changes} selected={new Set(keys)} onToggle={toggle} />
          <SecretWarning changes={promoted} />
        </>
      )}
      {!isNameRejected && (
        <LoadState query={initial.data ? preview : initial}>
          {(result) => (
            <>
              {result?.obstacle && <Alert tone="warn">{explain(result.obstacle)}</Alert>}
              {result?.obstacle === null && changes.length === 0 && <p>{t("promotionEqual")}</p>}
              {result?.unresolved?.map(({ key, placeholder }) => (
                <Alert key={`${key} ${placeholder}`} tone="warn">
                  {t("promotionUnresolved", { key, placeholder, reference: `\${${placeholder}}` })}
                </Alert>
              ))}
              {result?.diff && <TextDiffView id={id} type={source.type} names={captions} diff={result.diff} />}
            </>
          )}
        </LoadState>
      )}
      {Boolean(plan.server.shown?.changes[0]?.grayReleases.length) && (
        <Alert tone="warn">{t("grayClientsUnaffected")}</Alert>
      )}
      {keys.length > 0 && <ReachNotes subject={reachSubject} deps={[chosen]} />}
      {hasResult && (
        <p class="muted">
          <button type="button" class="button small" disabled={force?.isChecked === false} onClick={download}>
            {t("promotionDownload")}
          </button>{" "}
          {t("promotionDownloadHint")}
        </p>
      )}
      {force && (!mayWrite || plan.refusals.length > 0) && <Checkbox label={t("acceptMistakes")} {...force} />}
      {downloadError !== "" && <Alert tone="bad">{downloadError}</Alert>}
      {mayWrite ? (
        <>
          <PublishOptions plan={plan} />
          <NoteField note={note} onInput={setNote} />
        </>
      ) : (
        <Alert tone="neutral">{missingPermissionMessage("w", `${to}:${source.group}:config/${id}`)}</Alert>
      )}
    </ConfirmDialog>
  );
}

type PromoteToProps = Omit<PromoteProps, "to" | "initialId"> & { targets: string[] };

/** Asks for the target namespace, and then opens the promotion to the paired config or the one of the same name. */
export function PromoteToDialog({ targets, ...props }: PromoteToProps): JSX.Element {
  const { source } = props;
  const [to, setTo] = useState<string>();
  const findTarget = async (signal: AbortSignal) => {
    if (to === undefined) return undefined;
    const pairs = await listPairs(source.namespace, to, signal);
    const pair = pairs.find((it) => it.group === source.group && it.source === source.id);
    return { to, initialId: pair?.target ?? source.id };
  };
  const target = useQuery(findTarget, [to]);
  if (target.data !== undefined) return <PromoteDialog {...props} {...target.data} />;
  return (
    <Dialog title={t("promotionChooseTarget")} onClose={props.onClose}>
      <div class="body">
        {targets.map((id) => (
          <button key={id} type="button" class="button" onClick={() => setTo(id)}>
            <NamespaceLabel id={id} hasId />
          </button>
        ))}
        {to !== undefined && <LoadState query={target}>{() => null}</LoadState>}
      </div>
    </Dialog>
  );
}
