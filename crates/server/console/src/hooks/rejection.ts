// Shows the rejection of a form at the field that caused it.

import { useState } from "preact/hooks";

import { t } from "../i18n.ts";

/** Finds the field that an error of the server refers to, and the message for that field. */
export type FieldFinder = (error: unknown) => { field: string; message: string } | undefined;

interface Rejection<Name> {
  /** Returns the error of a field, until its input changes. */
  errorOf: (field: Name) => string | undefined;
  /** Marks a field, and returns the error that keeps the dialog open. */
  reject: (field: Name, message: string) => Error;
  /** Throws the result of `reject` if the error refers to a field of this form, and otherwise the error itself. */
  explain: (error: unknown) => never;
}

/** @param inputs for each field, the input on which its rejection depends */
export function useRejection<Name extends string>(inputs: Record<Name, unknown>, findField?: FieldFinder): Rejection<Name> {
  const [last, setLast] = useState<{ field: Name; input: string; message: string }>();
  const inputOf = (field: Name) => JSON.stringify(inputs[field]);
  const reject = (field: Name, message: string) => {
    setLast({ field, input: inputOf(field), message });
    return new Error(t("correctMarkedField"));
  };
  return {
    errorOf: (field) => (last?.field === field && last.input === inputOf(field) ? last.message : undefined),
    reject,
    explain: (error) => {
      const found = findField?.(error);
      throw found && Object.hasOwn(inputs, found.field) ? reject(found.field as Name, found.message) : error;
    },
  };
}
