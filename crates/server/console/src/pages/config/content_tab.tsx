// A config's content and metadata. Edits are saved as a draft.

import type { JSX } from "preact";

import { type Config, type ConfigKey, type ConfigVersion, FORMATS } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { CodeEditor } from "../../components/code.tsx";
import { CopyButton } from "../../components/copy.tsx";
import { Facts } from "../../components/facts.tsx";
import { SelectField } from "../../components/field.tsx";
import { author } from "../../display_name.ts";
import {
  configDraftKey,
  type Draft,
  draftOf,
  drafts,
  fastForward,
  ifEdited,
  isSameVersion,
  setDraft,
} from "../../drafts.ts";
import { useSyntaxCheck } from "../../editor/validate.ts";
import { checkedFormat, formatOf, OMITTED_TYPE, typeToSend } from "../../formats.ts";
import { formatRelativeTime, t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { saveFile } from "./links.ts";
import { metadataFacts } from "./metadata_diff.tsx";
import { ContentError, TextFields } from "./text_fields.tsx";

interface MetadataProps {
  version: ConfigVersion;
  /** The format that applies if the type is omitted. If absent, a type is required. */
  inferred?: string | undefined;
  onChange: (part: Partial<Draft>) => void;
}

export function MetadataFields({ version, inferred, onChange }: MetadataProps): JSX.Element {
  const changeType = (type: string) =>
    onChange({ type: type === OMITTED_TYPE ? "text" : type, isTextChosen: inferred !== undefined && type === "text" });
  return (
    <>
      <SelectField
        label={t("format")}
        value={version.type}
        values={inferred === undefined ? FORMATS : [OMITTED_TYPE, ...FORMATS]}
        named={(type) => (type === OMITTED_TYPE ? t("formatByExtension", { format: inferred ?? "" }) : type)}
        onChange={changeType}
      />
      <TextFields version={version} onChange={onChange} />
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
}: ContentProps & { shown: Draft; now: () => Draft }): JSX.Element {
  const { id } = configKey;
  const type = typeToSend(id, shown.type, shown);
  const format = checkedFormat(id, type);
  const inferred = typeToSend(id, (shown.origin ?? shown).type) === OMITTED_TYPE ? formatOf(id) : undefined;
  const problem = useSyntaxCheck({ ...shown, type: format });
  const change = (part: Partial<Draft>) => {
    const draft = { ...now(), ...part };
    setDraft(configDraftKey(configKey), live === undefined ? draft : ifEdited(draft));
  };
  const download = () => saveFile(configKey.id, new Blob([now().content], { type: "application/octet-stream" }));
  return (
    <div class="panel">
      <div class="config-fields">
        {mayWrite ? (
          <MetadataFields version={{ ...shown, type }} inferred={inferred} onChange={change} />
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
        line={Number(queryParam("line")) || 0}
        lineSource={live?.content}
        format={format}
        problem={problem}
        label={t("editorLabel", { name: configKey.id })}
        onChange={mayWrite ? (content) => change({ content }) : undefined}
      />
      <ContentError content={shown.content} />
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
  // A draft can still hold ciphertext and its data key after the config is deleted.
  const mayWrite = props.mayWrite && shown.encryptedDataKey === "";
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
      <Editor {...props} mayWrite={mayWrite} shown={shown} now={() => current() ?? shown} />
    </>
  );
}
