// The optional note that the history stores with a change, and the reason for an emergency.

import type { JSX } from "preact";

import { Field } from "../../components/field.tsx";
import { t } from "../../i18n.ts";

/** The server's limit, in characters. */
const MAX_NOTE_LENGTH = 256;

export const isValidNote = (note: string): boolean => Array.from(note.trim()).length <= MAX_NOTE_LENGTH;

export const noteError = (note: string): string | undefined =>
  isValidNote(note) ? undefined : t("noteTooLong", { n: MAX_NOTE_LENGTH });

export function NoteField({ note, onInput }: { note: string; onInput: (note: string) => void }): JSX.Element {
  return (
    <Field
      label={t("noteOptional")}
      value={note}
      placeholder={t("notePlaceholder")}
      error={noteError(note)}
      // The server rejects control characters, such as a pasted tab.
      onInput={(typed) => onInput(typed.replace(/\p{Cc}/gu, " "))}
    />
  );
}

export const isValidReason = (reason: string): boolean => reason.trim() !== "" && isValidNote(reason);

export function EmergencyField({ reason, onInput }: { reason: string; onInput: (text: string) => void }): JSX.Element {
  return (
    <Field
      label={t("emergencyReason")}
      value={reason}
      hint={t("emergencyHint")}
      error={noteError(reason)}
      isRequired
      onInput={(typed) => onInput(typed.replace(/\p{Cc}/gu, " "))}
    />
  );
}
