// Compares an instance with the values that it registered.

import type { Instance } from "../../api/services.ts";
import { t } from "../../i18n.ts";

const METADATA = "metadata.";

export const hasOverrides = (instance: Instance): boolean => instance.overrides.length > 0;

export const registeredValues = (instance: Instance): NonNullable<Instance["registered"]> =>
  instance.registered ?? instance;

/** Returns each overridden value together with the registered one. */
export function describeOverrides(instance: Instance): string {
  const state = (isEnabled: boolean) => t(isEnabled ? "instanceOnline" : "instanceOffline");
  const own = registeredValues(instance);
  const describe = (field: string) => {
    if (field === "weight") return { value: `${t("weight")} ${instance.weight}`, registered: own.weight };
    if (!field.startsWith(METADATA)) return { value: state(instance.isEnabled), registered: state(own.isEnabled) };
    const key = field.slice(METADATA.length);
    return { value: `${key}=${instance.metadata[key]}`, registered: own.metadata[key] ?? t("notSet") };
  };
  return [...new Set(instance.overrides.map((field) => t("overriddenValue", describe(field))))].join(" · ");
}
