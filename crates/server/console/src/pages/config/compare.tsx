// Compares the configs of two namespaces and copies them from one to the other.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { applyChanges, findAllConfigs, MAX_PAGE_SIZE, getConfig, type ConfigSummary } from "../../api/configs.ts";
import { useQuery } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { EmptyState } from "../../components/states.tsx";
import { Icon } from "../../components/icon.tsx";
import { RowCheckbox } from "../../components/virtual_table.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { cachedNamespaces, titleOf } from "../../components/namespace.tsx";
import { qualifiedName, selection } from "../../selection.ts";
import { queryParam, navigate, href, namespace, updateQuery } from "../../router.ts";
import { t } from "../../i18n.ts";
import { MAX_RENDERED_ROWS, type PlannedChange, PlannedChanges } from "./import_preview.tsx";
import { showUndoToast } from "./bulk_actions.tsx";

interface Differing extends PlannedChange {
  /** `undefined` if the config exists only in the target namespace. */
  from: ConfigSummary | undefined;
  to: ConfigSummary | undefined;
}

const COMPARED = ["md5", "type", "description", "tags", "application"] as const;

/** Returns the configs that differ between the namespaces, sorted by name. */
async function differences(
  from: string,
  to: string,
  only: Map<string, ConfigSummary> | undefined,
  signal: AbortSignal,
) {
  const lists = await Promise.all([from, to].map((ns) => findAllConfigs({ namespace: ns }, signal)));
  const [source, target] = lists.map((rows) => new Map(rows.map((row) => [qualifiedName(row), row])));
  const found: Differing[] = [];
  for (const name of new Set([...(source?.keys() ?? []), ...(only === undefined ? (target?.keys() ?? []) : [])])) {
    const [one, other] = [source?.get(name), target?.get(name)];
    const row = one ?? other;
    if (row === undefined || COMPARED.every((part) => one?.[part] === other?.[part]) || only?.has(name) === false)
      continue;
    const texts: PlannedChange["texts"] = async (stop) => {
      const [after, before] = await Promise.all([one && getConfig(one, stop), other && getConfig(other, stop)]);
      return { before: before?.content ?? "", after: after?.content ?? "", type: row.type, versions: [before, after] };
    };
    const mark = one === undefined ? "onlyThere" : other === undefined ? "isNew" : "differs";
    found.push({ group: row.group, id: row.id, mark, texts, from: one, to: other });
  }
  return found.toSorted((a, b) => qualifiedName(a).localeCompare(qualifiedName(b)));
}

const READ_CONCURRENCY = 8;

/** Copies the configs atomically. Fails if a source or target content has changed since the comparison. */
async function copy(all: Differing[], to: string): Promise<number> {
  const parts: Parameters<typeof applyChanges>[0] = [];
  for (let index = 0; index < all.length; index += READ_CONCURRENCY) {
    const some = await Promise.all(
      all.slice(index, index + READ_CONCURRENCY).map(async ({ from, to: live }) => {
        const desired = from && (await getConfig(from));
        if (desired === undefined || desired.md5 !== from?.md5) throw new Error(t("changedMeanwhile"));
        return { key: { ...desired, namespace: to }, live, wanted: desired };
      }),
    );
    parts.push(...some);
  }
  return applyChanges(parts);
}

function NamespaceSelect({ label, value, onChange }: { label: string; value: string; onChange: (id: string) => void }) {
  return (
    <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
      {cachedNamespaces.value.map((it) => (
        <option key={it.id} value={it.id}>
          {titleOf(it)}
        </option>
      ))}
    </select>
  );
}

interface ListProps {
  all: Differing[];
  to: string;
  isPicked: boolean;
  onDone: () => void;
}

function List({ all, to, isPicked, onDone }: ListProps): JSX.Element {
  const copied = all.filter((it) => it.from !== undefined);
  const [chosen, setChosen] = useState(() => new Set(isPicked ? copied.map(qualifiedName) : []));
  const [isConfirming, setConfirming] = useState(false);
  const desired = copied.filter((it) => chosen.has(qualifiedName(it)));
  const toggle = (name: string) => {
    const next = new Set(chosen);
    if (!next.delete(name)) next.add(name);
    setChosen(next);
  };
  const hasAll = desired.length === copied.length;
  const act = async () => {
    try {
      const revision = await copy(desired, to);
      showUndoToast(t("copied", { n: desired.length, name: to }), revision);
      onDone();
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("changedMeanwhile"), { cause }) : cause;
    }
  };
  const replaced = desired.filter((it) => it.to !== undefined).length;
  return (
    <>
      <div class="bar">
        <label class="check">
          <RowCheckbox
            name={t("pickAll")}
            isPicked={hasAll && desired.length > 0}
            onToggle={() => setChosen(new Set(hasAll ? [] : copied.map(qualifiedName)))}
          />
          <span>{t("differing", { n: all.length })}</span>
        </label>
        {all.length > MAX_RENDERED_ROWS && <span class="muted">{t("firstOnes", { n: MAX_RENDERED_ROWS })}</span>}
        <button
          type="button"
          class="button primary"
          disabled={desired.length === 0 || desired.length > MAX_PAGE_SIZE}
          onClick={() => setConfirming(true)}
        >
          {desired.length === 0 ? t("copy") : t("copyMany", { n: desired.length, name: to })}
        </button>
      </div>
      <PlannedChanges
        all={all}
        names={[to, namespace.value]}
        picking={{
          canPick: (it) => it.from !== undefined,
          has: (it) => chosen.has(qualifiedName(it)),
          toggle: (it) => toggle(qualifiedName(it)),
        }}
      />
      {isConfirming && (
        <FormDialog
          title={t("copyMany", { n: desired.length, name: to })}
          action={t("copy")}
          onDone={act}
          onClose={() => setConfirming(false)}
        >
          <p>{t("copyDetail", { n: desired.length - replaced, replaced })}</p>
        </FormDialog>
      )}
    </>
  );
}

export function ComparePage(): JSX.Element {
  const [from, to] = [namespace.value, queryParam("with")];
  const rows = queryParam("only") === "picked" && selection.value.namespace === from ? selection.value.rows : undefined;
  const query = useQuery((signal) => differences(from, to, rows, signal), [from, to, rows]);
  return (
    <section class="sheet compare">
      <header>
        <h1>{t("compare")}</h1>
        <div class="pair">
          <NamespaceSelect
            label={t("copyFrom")}
            value={from}
            onChange={(ns) => navigate(href("compare", { ns, with: to }))}
          />
          <Icon name="right" />
          <NamespaceSelect label={t("copyInto")} value={to} onChange={(it) => updateQuery({ with: it })} />
          <button type="button" class="button" onClick={() => navigate(href("compare", { ns: to, with: from }))}>
            {t("swap")}
          </button>
        </div>
      </header>
      {rows !== undefined && (
        <p class="muted">
          {t("onlyPicked", { n: rows.size })}{" "}
          <button type="button" class="link" onClick={() => updateQuery({ only: "" })}>
            {t("compareAll")}
          </button>
        </p>
      )}
      {to === "" || to === from ? (
        <EmptyState text={t("chooseOther")} />
      ) : (
        <LoadState query={query}>
          {(all) =>
            all.length === 0 ? (
              <EmptyState text={t("noDifference")} />
            ) : (
              <List key={`${from} ${to}`} all={all} to={to} isPicked={rows !== undefined} onDone={query.refetch} />
            )
          }
        </LoadState>
      )}
    </section>
  );
}
