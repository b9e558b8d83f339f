// How two versions differ beside their contents: in format, description, tags, application and line ends.

import type { JSX } from "preact";

import type { Wanted } from "../../api/configs.ts";
import { lineEnds } from "../../line_endings.ts";
import { say } from "../../i18n.ts";

const endsName = (ends: string): string => (ends === "mixed" ? say("mixed") : ends);

interface DifferencesProps {
  before: Wanted | undefined;
  after: Wanted | undefined;
}

/** What a look at two contents does not tell of two versions. */
export function Differences({ before, after }: DifferencesProps): JSX.Element | null {
  if (before === undefined || after === undefined) return null;
  const rows = (["type", "description", "tags", "application"] as const).filter((name) => before[name] !== after[name]);
  const ends = [lineEnds(before.content), lineEnds(after.content)] as const;
  const areOthers = ends[0] !== "" && ends[1] !== "" && ends[0] !== ends[1];
  if (rows.length === 0 && !areOthers) return null;
  return (
    <dl class="differences">
      {rows.map((name) => (
        <div key={name}>
          <dt>{say(name === "type" ? "format" : name)}</dt>
          <dd>
            <del>{before[name]}</del> <ins>{after[name]}</ins>
          </dd>
        </div>
      ))}
      {areOthers && (
        <div>
          <dt>{say("lineEnds")}</dt>
          <dd>
            <del>{endsName(ends[0])}</del> <ins>{endsName(ends[1])}</ins>
          </dd>
        </div>
      )}
    </dl>
  );
}
