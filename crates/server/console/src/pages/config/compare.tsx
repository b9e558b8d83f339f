// Compares the configs of two namespaces and promotes or clones them from one to the other.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { type ConfigSummary, type ConfigWrite, findAllConfigs, getConfig, MAX_PAGE_SIZE } from "../../api/configs.ts";
import { type KeyChange, listPairs, planPromotion } from "../../api/promotion.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { ConfirmDialog } from "../../components/dialog.tsx";
import { Filters } from "../../components/filters.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { cachedNamespaces, NamespaceLabel, namespaceName, titleOf } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { TargetNamespace } from "../../components/policy_mark.tsx";
import { EmptyState } from "../../components/states.tsx";
import { mapLimited } from "../../concurrency.ts";
import { hasKeys } from "../../formats.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { nameFilter } from "../../name_filter.ts";
import { can } from "../../permissions.ts";
import { href, namespace, navigate, queryParam, updateQuery } from "../../router.ts";
import { qualifiedName, selection } from "../../selection.ts";
import { hasQuorum } from "../../status.ts";
import { SecretWarning, unmaskedKeys } from "./key_changes.tsx";
import { viewConfig } from "./live_config.ts";
import { isValidNote, NoteField } from "./note_field.tsx";
import { MAX_RENDERED_ROWS, pairName, type PlannedChange, PlannedChanges, PlannedDiff } from "./planned_changes.tsx";
import { PromoteDialog } from "./promote.tsx";
import { PublishOptions } from "./publish_options.tsx";
import { usePublishPlan } from "./publish_plan.ts";
import { QueryCheckbox } from "./query_checkbox.tsx";
import { RegistryCheckbox, shownKinds } from "./registry_filter.tsx";
import { ConfigNames, showOutcome } from "./undo.tsx";

interface Difference extends PlannedChange {
  /** The target namespace. */
  namespace: string;
  source: ConfigSummary | undefined;
  target: ConfigSummary | undefined;
}

const METADATA = ["type", "description", "tags", "application"] as const;

/** Returns `undefined` for equal configs. A config that the user may only read masked has no MD5. */
function statusOf(source?: ConfigSummary, target?: ConfigSummary): Difference["status"] | undefined {
  if (source === undefined) return "targetOnly";
  if (target === undefined) return "sourceOnly";
  if (METADATA.some((field) => source[field] !== target[field])) return "different";
  if (source.md5 === null || target.md5 === null) return "notCompared";
  return source.md5 === target.md5 ? undefined : "different";
}

/** Returns the configs that differ between the namespaces, sorted by name. */
async function findDifferences(
  from: string,
  to: string,
  only: Map<string, ConfigSummary> | undefined,
  kind: string | undefined,
  signal: AbortSignal,
) {
  const load = async (ns: string) =>
    new Map((await findAllConfigs({ namespace: ns, kind }, signal)).map((row) => [qualifiedName(row), row]));
  const [sources, targets, pairs] = await Promise.all([load(from), load(to), listPairs(from, to, signal)]);
  // Index each paired target by its source's name, which is also the name in `only`.
  for (const { group, source, target } of pairs) {
    const name = qualifiedName({ group, id: source });
    const paired = targets.get(qualifiedName({ group, id: target }));
    if (paired === undefined || !sources.has(name)) continue;
    targets.delete(qualifiedName(paired));
    targets.set(name, paired);
  }
  const found: Difference[] = [];
  for (const name of new Set(only?.keys() ?? [...sources.keys(), ...targets.keys()])) {
    const [source, target] = [sources.get(name), targets.get(name)];
    const [row, status] = [target ?? source, statusOf(source, target)];
    if (row === undefined || status === undefined) continue;
    // The state of a migration describes the whole cluster, so it must not be copied to a namespace.
    if (source?.kind === "migration" || target?.kind === "migration") continue;
    const loadVersions: PlannedChange["load"] = async (abort) => {
      const [after, before] = await Promise.all([
        source && viewConfig(source, abort),
        target && viewConfig(target, abort),
      ]);
      return { before: before?.live, after: after?.live };
    };
    const key = { namespace: to, group: row.group, id: row.id };
    const sourceId = source?.id === row.id ? undefined : source?.id;
    const request = { key, from: "current", to: "current", toNamespace: from, toDataId: sourceId } as const;
    const stored = { request, metadata: { before: target, after: source } };
    found.push({ ...key, sourceId, status, stored, load: loadVersions, source, target });
  }
  return found.toSorted((a, b) => qualifiedName(a).localeCompare(qualifiedName(b)));
}

/** Returns the writes that clone the configs. Fails if a source or target content has changed since the comparison. */
function cloneWrites(all: Difference[]): Promise<ConfigWrite[]> {
  const toWrite = async (it: Difference): Promise<ConfigWrite> => {
    const desired = it.source && (await getConfig(it.source));
    if (desired === undefined || desired.md5 !== it.source?.md5) throw new Error(t("cloneConflict"));
    return { key: it, live: it.target, desired };
  };
  return mapLimited(all, toWrite);
}

/** Returns whether the contents differ, are readable, and probably have keys. */
function isPromotable({ source, target }: Difference): boolean {
  if (source === undefined || source.md5 === null || target?.md5 === null || source.md5 === target?.md5) return false;
  const isKeyed = hasKeys(source) || (target !== undefined && hasKeys(target));
  return isKeyed && (source.kind === "ordinary" || source.kind === "rules");
}

/** Returns the secrets that a clone changes, or `undefined` if they are unknown. */
async function findSecrets(it: Difference, signal: AbortSignal): Promise<KeyChange[] | undefined> {
  if (it.source === undefined || it.source.md5 === it.target?.md5) return [];
  if (!isPromotable(it)) return undefined;
  const plan = await planPromotion(it.source, it, { keys: [] }, signal).catch(() => undefined);
  // The whole config is the secret.
  if (plan?.isCopyUnmasked) {
    return [
      { key: it.id, kind: "added", source: null, target: null, isSecret: true, isSelected: true, risks: ["unmasked"] },
    ];
  }
  return plan?.obstacle === null ? plan.changes.filter((change) => change.isSecret) : undefined;
}

interface CloneProps {
  configs: Difference[];
  to: string;
  /** Called when the comparison is outdated. */
  onChanged: () => void;
  onClose: () => void;
}

const effectOf = ({ target }: Difference): JSX.Element =>
  target === undefined ? <Badge tone="good">{t("plan_new")}</Badge> : <Badge tone="warn">{t("overwrite")}</Badge>;

function CloneDialog({ to, onChanged, onClose, ...props }: CloneProps): JSX.Element {
  // Clone only the versions that were shown when the dialog opened.
  const [configs] = useState(props.configs);
  const [note, setNote] = useState("");
  const names = { n: configs.length, name: configs[0] ? pairName(configs[0]) : "", namespace: namespaceName(to) };
  const updated = configs.filter((it) => it.target !== undefined);
  const overwrites = updated.length > 0;
  const secrets = useQuery((signal) => mapLimited(configs, (it) => findSecrets(it, signal)), []).data;
  const mistakes = secrets?.flatMap((it) => unmaskedKeys(it)).join() ?? "";
  const plan = usePublishPlan(configs, { canStage: overwrites, updated, writes: () => cloneWrites(configs), mistakes });
  const [shown, setShown] = useState(updated[0] ?? configs[0]);
  const detail = (it: Difference) => {
    const found = secrets?.[configs.indexOf(it)];
    return (
      <>
        {effectOf(it)}{" "}
        {configs.length > 1 && (
          <button type="button" class="link" aria-pressed={it === shown} onClick={() => setShown(it)}>
            {t("viewDiff")}
          </button>
        )}{" "}
        {found ? <SecretWarning changes={found} /> : secrets && <span class="muted">{t("cloneUnchecked")}</span>}
      </>
    );
  };
  const submit = async () => {
    try {
      const outcome = await plan.submit(await cloneWrites(configs), note);
      showOutcome(t(configs.length === 1 ? "clonedOne" : "clonedMany", names), outcome);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("cloneConflict"), { cause }) : cause;
    } finally {
      onChanged();
    }
  };
  const facts = [
    { label: t("compareSource"), value: <NamespaceLabel id={namespace.value} hasId /> },
    { label: t("compareTarget"), value: <TargetNamespace id={to} /> },
  ];
  return (
    <ConfirmDialog
      title={t(configs.length === 1 ? "cloneOneTitle" : "cloneManyTitle", names)}
      action={plan.action ?? t(overwrites ? "cloneAndOverwrite" : "cloneConfigs")}
      facts={facts}
      size="large"
      isDangerous={overwrites || plan.isEmergency}
      isReady={secrets !== undefined && plan.isReady && isValidNote(note)}
      onDone={submit}
      onClose={onClose}
    >
      <ConfigNames configs={configs} named={pairName} detail={detail} />
      {updated.some(isPromotable) && <p class="muted">{t("cloneReplacesAll")}</p>}
      {shown && (
        <PlannedDiff
          key={qualifiedName(shown)}
          plan={shown}
          names={[
            `${namespaceName(to)} · ${shown.id}`,
            `${namespaceName(namespace.value)} · ${shown.sourceId ?? shown.id}`,
          ]}
        />
      )}
      {configs.some((it) => it.source?.hasGray || it.target?.hasGray) && (
        <Alert tone="warn">{t("cloneWithoutGray")}</Alert>
      )}
      <PublishOptions plan={plan} />
      <NoteField note={note} onInput={setNote} />
    </ConfirmDialog>
  );
}

function NamespaceSelect({
  label,
  value,
  onChange,
}: {
  label: string;
  value: string;
  onChange: (id: string) => void;
}): JSX.Element {
  return (
    <label class="inline">
      <span class="muted">{label}</span>
      <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {value === "" && <option value="">{t("chooseNamespace")}</option>}
        {cachedNamespaces.value
          .filter((it) => it.id === value || can("r", { namespace: it.id, kind: "configs" }))
          .map((it) => (
            <option key={it.id} value={it.id}>
              {titleOf(it)}
            </option>
          ))}
      </select>
    </label>
  );
}

interface ListProps {
  differences: Difference[];
  to: string;
  isPreselected: boolean;
  onChanged: () => void;
}

function List({ differences, to, isPreselected, onChanged }: ListProps): JSX.Element {
  const matches = nameFilter(queryParam("q"));
  const matching = differences.filter(({ id, sourceId = id, group }) => matches(id, sourceId, group));
  const clonable = matching.filter((it) => it.source !== undefined);
  const targetOnly = matching.length - clonable.length;
  const all = queryParam("targetOnly") === "" ? clonable : matching;
  const [chosen, setChosen] = useState(() => new Set(isPreselected ? clonable.map(qualifiedName) : []));
  const [isConfirming, setConfirming] = useState(false);
  const [promoted, setPromoted] = useState<Difference>();
  const configs = clonable.filter((it) => chosen.has(qualifiedName(it)));
  const toggle = (it: Difference) => {
    const next = new Set(chosen);
    if (!next.delete(qualifiedName(it))) next.add(qualifiedName(it));
    setChosen(next);
  };
  const hasAll = configs.length > 0 && configs.length === clonable.length;
  const mayWrite = can("w", { namespace: to, kind: "configs" });
  const isTooMany = configs.length > MAX_PAGE_SIZE;
  const rows = {
    isSelectable: (it: Difference) => it.source !== undefined,
    has: (it: Difference) => chosen.has(qualifiedName(it)),
    toggle,
  };
  return (
    <>
      <div class="version-bar">
        {mayWrite && (
          <Checkbox
            label={t("pickAll")}
            isChecked={hasAll}
            onChange={() => setChosen(new Set(hasAll ? [] : clonable.map(qualifiedName)))}
          />
        )}
        <span class="muted">{t("differenceCount", { n: all.length })}</span>
        {targetOnly > 0 && <QueryCheckbox name="targetOnly" label={t("showTargetOnly", { n: targetOnly })} />}
        {all.length > MAX_RENDERED_ROWS && <span class="muted">{t("firstOnes", { n: MAX_RENDERED_ROWS })}</span>}
        {isTooMany && <span class="error">{t("cloneLimit", { n: MAX_PAGE_SIZE })}</span>}
        {mayWrite ? (
          <button
            type="button"
            class="button"
            disabled={configs.length === 0 || isTooMany || !hasQuorum.value}
            onClick={() => setConfirming(true)}
          >
            {t(configs.length === 0 ? "cloneToNamespace" : "cloneSelected", {
              n: configs.length,
              namespace: namespaceName(to),
            })}
          </button>
        ) : (
          <span class="muted">{t("cloneDenied", { namespace: namespaceName(to) })}</span>
        )}
      </div>
      <PlannedChanges
        all={all}
        renderDiff={(it) => <PlannedDiff plan={it} names={[namespaceName(to), namespaceName(namespace.value)]} />}
        selection={mayWrite ? rows : undefined}
        promotion={{ isOffered: isPromotable, start: setPromoted }}
      />
      {matching.length === 0 && <EmptyState text={t("noMatchingDifferences")} />}
      {promoted?.source && (
        <PromoteDialog
          source={promoted.source}
          to={to}
          initialId={promoted.id}
          onChanged={onChanged}
          onClose={() => setPromoted(undefined)}
        />
      )}
      {isConfirming && (
        <CloneDialog configs={configs} to={to} onChanged={onChanged} onClose={() => setConfirming(false)} />
      )}
    </>
  );
}

export function ComparePage(): JSX.Element {
  const [from, to] = [namespace.value, queryParam("with")];
  const rows =
    queryParam("only") === "picked" && selection.value.namespace === from && selection.value.rows.size > 0
      ? selection.value.rows
      : undefined;
  const kind = rows === undefined ? shownKinds() : undefined;
  const hasTarget = to !== "" && to !== from;
  const query = useQuery(
    async (signal) => (hasTarget ? findDifferences(from, to, rows, kind, signal) : []),
    [from, to, rows, kind],
  );
  const filters = { q: queryParam("q"), targetOnly: queryParam("targetOnly") };
  const toolbar = (
    <>
      <NamespaceSelect
        label={t("compareSource")}
        value={from}
        onChange={(ns) => navigate(href("compare", { ...filters, ns, with: to }))}
      />
      <Icon name="right" />
      <NamespaceSelect label={t("compareTarget")} value={to} onChange={(it) => updateQuery({ with: it })} />
      <button
        type="button"
        class="button"
        disabled={!hasTarget}
        onClick={() => navigate(href("compare", { ...filters, ns: to, with: from }))}
      >
        {t("compareSwap")}
      </button>
      <Filters fields={[{ name: "q", label: t("configNameFilter") }]} />
      {rows === undefined && <RegistryCheckbox />}
    </>
  );
  const list = (all: Difference[]) =>
    all.length === 0 ? (
      <EmptyState title={t("noDifferences")} text={t("noDifferencesText")} />
    ) : (
      <List key={`${from} ${to}`} differences={all} to={to} isPreselected={Boolean(rows)} onChanged={query.refetch} />
    );
  return (
    <Page title={t("compareTitle")} description={t("compareDescription")} toolbar={toolbar}>
      {rows !== undefined && (
        <p class="muted">
          {t("compareSelection", { n: rows.size })}{" "}
          <button type="button" class="link" onClick={() => updateQuery({ only: "" })}>
            {t("compareAll")}
          </button>
        </p>
      )}
      {hasTarget ? <LoadState query={query}>{list}</LoadState> : <EmptyState text={t("comparePrompt")} />}
    </Page>
  );
}
