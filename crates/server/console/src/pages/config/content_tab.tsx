// A config's content and metadata. Edits are saved as a draft.

import type { JSX } from "preact";

import { type Config, type ConfigKey, type ConfigVersion, FORMATS } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { CodeEditor } from "../../components/code.tsx";
import { CopyButton } from "../../components/copy.tsx";
import { Facts } from "../../components/facts.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { author } from "../../display_name.ts";
import { configDraftKey, draftOf, drafts, fastForward, ifEdited, isSameVersion, setDraft } from "../../drafts.ts";
import { useSyntaxCheck } from "../../editor/validate.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { saveFile } from "./links.ts";
import { metadataFacts } from "./metadata_diff.tsx";

interface MetadataProps {
  version: ConfigVersion;
  onChange: (part: Partial<ConfigVersion>) => void;
}

export function MetadataFields({ version, onChange }: MetadataProps): JSX.Element {
  return (
    <>
      <SelectField label={t("format")} value={version.type} values={FORMATS} onChange={(type) => onChange({ type })} />
      <Field
        label={t("description")}
        value={version.description}
        onInput={(description) => onChange({ description })}
      />
      <Field
        label={t("tags")}
        value={version.tags}
        placeholder={t("tagsHint")}
        onInput={(tags) => onChange({ tags })}
      />
      <Field
        label={t("application")}
        value={version.application}
        onInput={(application) => onChange({ application })}
      />
    </>
  );
}

interface ContentProps {
  configKey: ConfigKey;
  /** `undefined` if the config was deleted while a draft exists. */
  live: Config | undefined;
  mayWrite: boolean;
}

function Editor({
  configKey,
  live,
  mayWrite,
  shown,
  now,
}: ContentProps & { shown: ConfigVersion; now: () => ConfigVersion }): JSX.Element {
  const problem = useSyntaxCheck(shown);
  const change = (part: Partial<ConfigVersion>) => {
    const draft = { ...now(), ...part };
    setDraft(configDraftKey(configKey), live === undefined ? draft : ifEdited(draft));
  };
  const download = () => saveFile(configKey.id, new Blob([now().content], { type: "application/octet-stream" }));
  return (
    <div class="panel">
      <div class="config-fields">
        {mayWrite ? (
          <MetadataFields version={shown} onChange={change} />
        ) : (
          <Facts facts={metadataFacts(shown)} isInline />
        )}
        <div class="inline">
          <CopyButton text={shown.content} />
          <button type="button" class="button small" onClick={download}>
            {t("downloadContent")}
          </button>
        </div>
      </div>
      <CodeEditor
        text={shown.content}
        now={() => now().content}
        line={Number(queryParam("line")) || 1}
        format={shown.type}
        problem={problem}
        label={t("editorLabel", { name: configKey.id })}
        onChange={mayWrite ? (content) => change({ content }) : undefined}
      />
    </div>
  );
}

export function ContentTab(props: ContentProps): JSX.Element | null {
  const { configKey, live } = props;
  const current = () => {
    const draft = drafts.value[configDraftKey(configKey)];
    return draft === undefined ? live && draftOf(live) : fastForward(draft, live);
  };
  const shown = current();
  if (shown === undefined) return null;
  return (
    <>
      {live === undefined && <Alert tone="warn">{t("deletedSinceDraft")}</Alert>}
      {live !== undefined && !isSameVersion(shown.origin, live) && (
        <Alert
          title={t("publishedSince", {
            who: author(live) || t("anotherUser"),
            when: formatRelativeTime(live.modified),
          })}
        >
          {t("mergedAtReview")}
        </Alert>
      )}
      <Editor {...props} shown={shown} now={() => current() ?? shown} />
    </>
  );
}
