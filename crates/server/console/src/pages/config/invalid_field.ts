// Explains the field of a policy or a rollout that the server has rejected. Only the server knows all the limits.

import { t, translateCode } from "../../i18n.ts";

export interface InvalidField {
  /** The field's path, such as `strategy.steps[0].bake`. */
  field: string;
  /** The server's reason, in English. */
  message: string;
}

/** Returns the name of the field, without its position in a list. */
const fieldName = ({ field }: InvalidField): string => /(\w*)(\[\d+\])?$/.exec(field)?.[1] ?? "";

/** Returns the rule that the field breaks. A field that no form has keeps the server's reason. */
export function explainField(invalid: InvalidField): string {
  const { field, message } = invalid;
  if (message.startsWith("unknown field")) return t("policyUnknownField");
  if (field.endsWith(".bake")) {
    const [, min] = /a duration from (\S+)/.exec(message) ?? [];
    return min === undefined ? t("bakeNeedsOneUnit") : t("bakeRange", { min });
  }
  return translateCode(`policyField_${fieldName(invalid)}`, message);
}

/** Returns the name and the rule of the invalid field, if it is in this item, such as `steps[0]`. */
export const errorIn = (invalid: InvalidField | undefined, item: string): { name: string; text: string } | undefined =>
  invalid?.field.includes(`${item}.`) ? { name: fieldName(invalid), text: explainField(invalid) } : undefined;
