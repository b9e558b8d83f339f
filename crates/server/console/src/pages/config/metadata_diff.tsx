// Differences between two versions in format, description, tags, application and line endings.

import type { JSX } from "preact";

import type { ConfigVersion } from "../../api/configs.ts";
import { detectLineEndings } from "../../line_endings.ts";
import { t } from "../../i18n.ts";

const endsName = (ends: string): string => (ends === "mixed" ? t("mixed") : ends);

interface MetadataDiffProps {
  before: ConfigVersion | undefined;
  after: ConfigVersion | undefined;
}

/** Lists the differences that the content diff does not show. */
export function MetadataDiff({ before, after }: MetadataDiffProps): JSX.Element | null {
  if (before === undefined || after === undefined) return null;
  const rows = (["type", "description", "tags", "application"] as const).filter((name) => before[name] !== after[name]);
  const ends = [detectLineEndings(before.content), detectLineEndings(after.content)] as const;
  const endingsDiffer = ends[0] !== "" && ends[1] !== "" && ends[0] !== ends[1];
  if (rows.length === 0 && !endingsDiffer) return null;
  return (
    <dl class="differences">
      {rows.map((name) => (
        <div key={name}>
          <dt>{t(name === "type" ? "format" : name)}</dt>
          <dd>
            <del>{before[name]}</del> <ins>{after[name]}</ins>
          </dd>
        </div>
      ))}
      {endingsDiffer && (
        <div>
          <dt>{t("lineEnds")}</dt>
          <dd>
            <del>{endsName(ends[0])}</del> <ins>{endsName(ends[1])}</ins>
          </dd>
        </div>
      )}
    </dl>
  );
}
