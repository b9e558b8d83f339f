// Shows the rejection of a service form at the field that caused it.

import { useState } from "preact/hooks";

import { hasErrorCode } from "../../api/client.ts";
import { type MessageKey, t } from "../../i18n.ts";

type FieldName = "name" | "group" | "host" | "port" | "path" | "status" | "headers" | "metadata";
export type FieldErrors = Partial<Record<FieldName, string>>;

export class FieldError extends Error {
  constructor(
    readonly field: FieldName,
    message: string,
  ) {
    super(message);
  }
}

/** The rules that only the server decides, some by its settings. A pattern's group is the limit. */
const SERVER_RULES: [RegExp, FieldName, MessageKey][] = [
  [/Param 'serviceName'/, "name", "invalidServiceName"],
  [/Param 'group'/, "group", "invalidServiceGroup"],
  [/healthChecker: "path"/, "path", "invalidCheckPath"],
  [/healthChecker: "expectedResponseCode"/, "status", "invalidCheckStatus"],
  [/healthChecker: "headers"/, "headers", "invalidCheckHeaders"],
  [/metadata.*(?:limit is|not exceed) (\d+)/i, "metadata", "metadataTooLong"],
];

function explain(error: unknown): FieldErrors | undefined {
  if (error instanceof FieldError) return { [error.field]: error.message };
  if (!hasErrorCode(error, "invalid_request", "too_large")) return undefined;
  for (const [pattern, field, message] of SERVER_RULES) {
    const match = pattern.exec(error.message);
    if (match) return { [field]: t(message, { n: match[1] ?? "" }) };
  }
  return undefined;
}

interface FormAttempt {
  /** The error of the last attempt, until the input changes. */
  errors: FieldErrors;
  /** Runs a write as the `confirm` step of a dialog. Returns false if a field was rejected. */
  attempt: (write: () => Promise<void>) => Promise<boolean>;
}

export function useFieldErrors(...input: unknown[]): FormAttempt {
  const current = JSON.stringify(input);
  const [rejection, setRejection] = useState<{ input: string; errors: FieldErrors } | undefined>(undefined);
  const attempt = async (write: () => Promise<void>) => {
    try {
      await write();
      return true;
    } catch (error) {
      const errors = explain(error);
      if (errors === undefined) throw error;
      setRejection({ input: current, errors });
      return false;
    }
  };
  return { errors: rejection?.input === current ? rejection.errors : {}, attempt };
}
