// The read-only content tab of a config whose secrets are masked.

import type { JSX } from "preact";

import type { MaskedVersion } from "../../api/masking.ts";
import { CodeEditor } from "../../components/code.tsx";
import { Facts } from "../../components/facts.tsx";
import { EmptyState } from "../../components/states.tsx";
import { t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { MASKED_FORMAT } from "./masked_diff.tsx";
import { metadataFacts } from "./metadata_diff.tsx";

export function MaskedContent({ version }: { version: MaskedVersion }): JSX.Element {
  const { id, maskedText, hidden } = version;
  return (
    <div class="panel">
      <div class="config-fields">
        <Facts facts={metadataFacts(version)} isInline />
      </div>
      {hidden === null ? (
        <CodeEditor
          text={maskedText}
          now={() => maskedText}
          line={Number(queryParam("line")) || 1}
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
