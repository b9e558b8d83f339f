// The read-only content tab of a config whose secrets are masked.

import type { JSX } from "preact";
import { useEffect } from "preact/hooks";

import type { MaskedVersion } from "../../api/masking.ts";
import { CodeEditor } from "../../components/code.tsx";
import { Facts } from "../../components/facts.tsx";
import { EmptyState } from "../../components/states.tsx";
import { t } from "../../i18n.ts";
import { queryParam, updateQuery } from "../../router.ts";
import { MASKED_FORMAT } from "./masked_diff.tsx";
import { metadataFacts } from "./metadata_diff.tsx";

/**
 * Returns the line of the view that the URL selects, with `viewLine` or with the `line` of the stored content.
 * Also sets `line`, which the editor selects after a reveal.
 */
function useViewLine(sourceLines: readonly number[] = []): number {
  const viewLine = Number(queryParam("viewLine"));
  const sourceLine = sourceLines[viewLine - 1];
  useEffect(() => {
    if (sourceLine !== undefined) updateQuery({ line: String(sourceLine) });
  }, [sourceLine]);
  // The stored line can be a comment, or the middle of a value.
  const line = Number(queryParam("line"));
  const closest = sourceLines.reduce((best, it) => (it <= line && it > best ? it : best), 0);
  return viewLine || sourceLines.lastIndexOf(closest) + 1 || 1;
}

export function MaskedContent({ version }: { version: MaskedVersion }): JSX.Element {
  const { id, maskedText, hidden, sourceLines } = version;
  const line = useViewLine(sourceLines);
  return (
    <div class="panel">
      <div class="config-fields">
        <Facts facts={metadataFacts(version)} isInline />
      </div>
      {hidden === null ? (
        <CodeEditor
          text={maskedText}
          now={() => maskedText}
          line={line}
          format={MASKED_FORMAT}
          problem={undefined}
          label={t("editorLabel", { name: id })}
        />
      ) : (
        <EmptyState icon="lock" title={t("hiddenTitle")} text={t(`hidden_${hidden}`)} />
      )}
    </div>
  );
}
