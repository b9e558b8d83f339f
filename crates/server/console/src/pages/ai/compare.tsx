// The Compare tab that MCP servers and agents share: the choice of two versions, and the fields that differ.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { Card } from "../../components/page.tsx";
import type { RowAction } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { t } from "../../i18n.ts";
import { isObject, type JsonObject } from "../../json.ts";
import { href, type PageName, queryParam, updateQuery } from "../../router.ts";
import { hideCredentials } from "./credentials.ts";
import { type Versioned, VersionSelect } from "./versions.tsx";

export interface VersionPair {
  from: string;
  to: string;
}

/** Returns the version released before `version`, if there is one. */
const previousVersion = ({ versions }: Versioned, version: string): string | undefined =>
  versions[versions.findIndex((it) => it.version === version) + 1]?.version;

export const compareHref = (page: PageName, name: string, { from, to }: VersionPair): string =>
  href(page, { name, version: queryParam("version"), tab: "compare", from, to });

/** Returns the action that compares a version with the previous one, if there is one. */
export function compareActions(page: PageName, item: Versioned, to: string): RowAction[] {
  const from = previousVersion(item, to);
  return from === undefined ? [] : [{ label: t("mcpTab_compare"), to: compareHref(page, item.name, { from, to }) }];
}

interface CompareProps {
  item: Versioned & { version: string };
  children: (pair: VersionPair) => JSX.Element;
}

export function Compare({ item, children }: CompareProps): JSX.Element {
  const { versions } = item;
  const selected = (name: string) => versions.find((it) => it.version === queryParam(name))?.version;
  const [newer = item.version] = previousVersion(item, item.version) ? [] : [versions.at(-2)?.version];
  const to = selected("to") ?? newer;
  const from = selected("from") ?? previousVersion(item, to) ?? to;
  if (versions.length < 2) return <EmptyState icon="compare" text={t("mcpOneVersion")} />;
  return (
    <>
      <div class="toolbar">
        <VersionSelect
          label={t("mcpFrom")}
          versions={versions}
          value={from}
          onChange={(it) => updateQuery({ from: it, to })}
        />
        <VersionSelect
          label={t("mcpTo")}
          versions={versions}
          value={to}
          onChange={(it) => updateQuery({ from, to: it })}
        />
        <button type="button" class="button" onClick={() => updateQuery({ from: to, to: from })}>
          {t("compareSwap")}
        </button>
      </div>
      {children({ from, to })}
    </>
  );
}

export function NoDifferences(): JSX.Element {
  return <EmptyState icon="success" text={t("noDifferences")} />;
}

interface ChangedValuesProps {
  before: string | undefined;
  after: string | undefined;
  /** Whether the values appear only when the user reveals them. */
  isSecret: boolean;
}

export function ChangedValues({ before, after, isSecret }: ChangedValuesProps): JSX.Element {
  const [isRevealed, setRevealed] = useState(false);
  const values = (
    <div class="changed-values user-text">
      {before !== undefined && <del>{before}</del>}
      {after !== undefined && <ins>{after}</ins>}
    </div>
  );
  if (!isSecret) return values;
  return (
    <details class="disclosure" onToggle={(event) => setRevealed(event.currentTarget.open)}>
      <summary class="link">{t("reveal")}</summary>
      {isRevealed && values}
    </details>
  );
}

/** Returns the JSON text of every value in a document, by its path. A list without objects is one value. */
function flatten(value: unknown, path = "", values = new Map<string, string>()): Map<string, string> {
  if (Array.isArray(value) && value.some(isObject)) {
    for (const [index, item] of value.entries()) flatten(item, `${path}[${index}]`, values);
  } else if (isObject(value) && Object.keys(value).length > 0) {
    for (const [name, item] of Object.entries(value)) {
      flatten(item, /^[\w$-]+$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(name)}]`, values);
    }
  } else if (value !== undefined && value !== null) {
    values.set(path.replace(/^\./, ""), JSON.stringify(value));
  }
  return values;
}

export interface FieldChange extends ChangedValuesProps {
  path: string;
}

export function diffFields(from: JsonObject, to: JsonObject): FieldChange[] {
  const before = flatten(from);
  const after = flatten(to);
  const visibleBefore = flatten(hideCredentials(from));
  const visibleAfter = flatten(hideCredentials(to));
  const paths = [...new Set([...before.keys(), ...after.keys()])];
  return paths
    .filter((path) => before.get(path) !== after.get(path))
    .map((path) => ({
      path,
      before: before.get(path),
      after: after.get(path),
      isSecret: visibleBefore.get(path) !== before.get(path) || visibleAfter.get(path) !== after.get(path),
    }));
}

export function FieldChanges({ changes }: { changes: FieldChange[] }): JSX.Element | null {
  if (changes.length === 0) return null;
  return (
    <Card title={t("aiChangedFields")} isFlush>
      <table class="interfaces">
        <tbody>
          {changes.map(({ path, ...values }) => (
            <tr key={path}>
              <td class="mono">{path}</td>
              <td>
                <ChangedValues {...values} />
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </Card>
  );
}
