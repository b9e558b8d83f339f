// The free-text fields of a config's form, each with the explanation of an invalid value.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigMetadata } from "../../api/configs.ts";
import { Alert } from "../../components/alert.tsx";
import { Field } from "../../components/field.tsx";
import { blankError, lengthError, splitTags, tagsError } from "../../config_fields.ts";
import { t } from "../../i18n.ts";

interface TextFieldsProps {
  version: ConfigMetadata;
  onChange: (part: Partial<ConfigMetadata>) => void;
}

const normalizeTags = (typed: string): string => splitTags(typed).join();

/** Edited tags are stored without spaces and repetitions. Those that the user leaves alone keep their spelling. */
export function TextFields({ version: { description, tags, application }, onChange }: TextFieldsProps): JSX.Element {
  const [typedTags, setTypedTags] = useState(tags);
  const changeTags = (typed: string) => {
    setTypedTags(typed);
    onChange({ tags: normalizeTags(typed) });
  };
  return (
    <>
      <Field
        label={t("description")}
        value={description}
        error={lengthError(description)}
        onInput={(typed) => onChange({ description: typed })}
      />
      <Field
        label={t("tags")}
        value={normalizeTags(typedTags) === tags ? typedTags : tags}
        placeholder={t("tagsHint")}
        error={tagsError(tags)}
        onInput={changeTags}
      />
      <Field
        label={t("application")}
        value={application}
        error={lengthError(application)}
        onInput={(typed) => onChange({ application: typed })}
      />
    </>
  );
}

/** Belongs below the editor. */
export function ContentError({ content }: { content: string }): JSX.Element | null {
  const reason = blankError(content);
  return reason ? <Alert tone="bad">{t("configFieldError", { field: t("content"), reason })}</Alert> : null;
}
