// Shows the server's rejection of a form at the field that caused it.

import { useState } from "preact/hooks";

import { t } from "../i18n.ts";

interface Rejection<Name> {
  /** Returns the error of a field, until its input changes. */
  errorOf: (field: Name) => string | undefined;
  /** Marks a field, and returns the error that keeps the dialog open. */
  reject: (field: Name, message: string) => Error;
}

export function useRejection<Name extends string>(inputs: Record<Name, string>): Rejection<Name> {
  const [last, setLast] = useState<{ field: Name; input: string; message: string }>();
  return {
    errorOf: (field) => (last?.field === field && last.input === inputs[field] ? last.message : undefined),
    reject: (field, message) => {
      setLast({ field, input: inputs[field], message });
      return new Error(t("correctMarkedField"));
    },
  };
}
