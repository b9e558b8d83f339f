// Differences between two versions: metadata, line endings and content.

import type { JSX } from "preact";

import type { ConfigMetadata, ConfigVersion } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { DiffView } from "../../components/code.tsx";
import type { Fact } from "../../components/facts.tsx";
import { formatOf } from "../../formats.ts";
import { t } from "../../i18n.ts";
import { detectLineEndings } from "../../line_endings.ts";
import { type Conflict, METADATA_FIELDS } from "../../merge/conflict.ts";

export const fieldLabel = (field: Conflict["field"]): string => t(field === "type" ? "format" : field);

export const metadataFacts = (metadata: ConfigMetadata): Fact[] =>
  METADATA_FIELDS.map((field) => ({ label: fieldLabel(field), value: metadata[field] || "–" }));

const endingsLabel = (endings: string): string => (endings === "mixed" ? t("mixedLineEndings") : endings);

interface Versions<T = ConfigVersion> {
  before: T | undefined;
  after: T | undefined;
}

/** Lists the values that differ. */
export function Differences({ rows }: { rows: { label: string; from: string; to: string }[] }): JSX.Element | null {
  const changed = rows.filter((row) => row.from !== row.to);
  if (changed.length === 0) return null;
  return (
    <dl class="differences">
      {changed.map((row) => (
        <div key={row.label}>
          <dt>{row.label}</dt>
          <dd>
            <del>{row.from || t("emptyValue")}</del> → <ins>{row.to || t("emptyValue")}</ins>
          </dd>
        </div>
      ))}
    </dl>
  );
}

/** Lists the differences that the content diff does not show. */
export function MetadataDiff({ before, after }: Versions<ConfigMetadata & Partial<ConfigVersion>>): JSX.Element | null {
  if (before === undefined || after === undefined) return null;
  const rows = METADATA_FIELDS.map((field) => ({ label: fieldLabel(field), from: before[field], to: after[field] }));
  const [from, to] = [detectLineEndings(before.content ?? ""), detectLineEndings(after.content ?? "")];
  if (from !== "" && to !== "") rows.push({ label: t("lineEndings"), from: endingsLabel(from), to: endingsLabel(to) });
  const clearsDataKey = Boolean(before.encryptedDataKey) && after.encryptedDataKey === "";
  return (
    <>
      <Differences rows={rows} />
      {clearsDataKey && <Alert tone="warn">{t("dataKeyCleared")}</Alert>}
    </>
  );
}

/** A read-only comparison of two versions of the config with the Data ID `id`. */
export function VersionDiff(props: Versions & { id: string; names: readonly [string, string] }): JSX.Element {
  const { id, names, before, after } = props;
  return (
    <>
      <MetadataDiff before={before} after={after} />
      <DiffView
        names={names}
        before={before?.content ?? ""}
        after={after?.content ?? ""}
        format={formatOf(id, (after ?? before)?.type)}
        label={t("editorLabel", { name: id })}
      />
    </>
  );
}
