// A form field for a JSON object. Credentials in its initial value stay hidden until the user reveals them.

import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import { Alert } from "../../components/alert.tsx";
import { TextAreaField } from "../../components/field.tsx";
import { t } from "../../i18n.ts";
import { formatJson, isObject, type JsonObject, parseExact } from "../../json.ts";
import { hasCredentials } from "./credentials.ts";

export interface JsonInput {
  text: string;
  setText: (text: string) => void;
  /** `undefined` if the text is blank or invalid. */
  value: JsonObject | undefined;
  error: string | undefined;
  isHidden: boolean;
  reveal: () => void;
}

function parseObject(text: string): Pick<JsonInput, "value" | "error"> {
  if (text.trim() === "") return { value: undefined, error: undefined };
  try {
    const value = parseExact(text);
    return isObject(value) ? { value, error: undefined } : { value: undefined, error: t("aiNotJsonObject") };
  } catch (error) {
    return { value: undefined, error: t("aiInvalidJson", { reason: errorMessage(error) }) };
  }
}

export function useJsonInput(initial: unknown): JsonInput {
  const [text, setText] = useState(() => (initial === undefined ? "" : formatJson(initial)));
  const [isHidden, setHidden] = useState(() => hasCredentials(initial));
  const parsed = useMemo(() => parseObject(text), [text]);
  return { ...parsed, text, setText, isHidden, reveal: () => setHidden(false) };
}

interface JsonFieldProps {
  label: string;
  input: JsonInput;
  hint: string;
  /** An error in a valid JSON object. */
  error?: string | undefined;
  placeholder?: string;
  rows: number;
}

export function JsonField({ label, input, hint, error, placeholder, rows }: JsonFieldProps): JSX.Element {
  if (input.isHidden) {
    const reveal = (event: MouseEvent) => {
      const field = (event.currentTarget as HTMLElement).closest(".json-field");
      input.reveal();
      // The button is removed, so keep the focus in the form.
      requestAnimationFrame(() => field?.querySelector("textarea")?.focus());
    };
    const button = (
      <button type="button" class="button small" onClick={reveal}>
        {t("revealAndEdit")}
      </button>
    );
    return (
      <div class="json-field field" role="group" aria-label={label}>
        <span>{label}</span>
        <Alert tone="neutral" actions={button}>
          {t("aiFieldHidden")}
        </Alert>
      </div>
    );
  }
  return (
    <div class="json-field">
      <TextAreaField
        label={label}
        value={input.text}
        onInput={input.setText}
        hint={hint}
        error={input.error ?? error}
        placeholder={placeholder}
        rows={rows}
      />
    </div>
  );
}
