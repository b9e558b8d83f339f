// Secret masking API: views and diffs in which the server replaces secret values.

import { isNotFound, requestJson } from "./client.ts";
import { type ConfigKey, type ConfigMetadata, keyParams } from "./configs.ts";
import type { Schemas } from "./schema.ts";

/** Names a stored version of a config. */
export type VersionName = "current" | "absent" | `history:${number}` | `gray:${string}`;
export type Masking = Pick<TextDiff, "isMasked" | "mayReveal">;
export type TextDiff = Schemas["ContentDiff"];

export interface DiffRequest {
  key: ConfigKey;
  from: VersionName;
  to: VersionName;
  /** The namespace of `to`, if it differs from the key's. */
  toNamespace?: string | undefined;
  /** The data ID of `to`, if it differs from the key's. */
  toDataId?: string | undefined;
}

/** Returns both sides of a diff. With `reveal`, they are not masked and the server writes an audit record. */
export async function getDiff(request: DiffRequest, reveal: boolean, signal?: AbortSignal): Promise<TextDiff> {
  const { key, ...sides } = request;
  const params = { ...keyParams(key), ...sides, reveal: reveal || undefined };
  return await requestJson("GET", "/quorate/v1/configs/diff", { params, signal });
}

/** Returns whether the user sees a config masked, without reading any content. */
export async function getMasking(key: ConfigKey, signal?: AbortSignal): Promise<Masking> {
  return await getDiff({ key, from: "absent", to: "absent" }, false, signal);
}

/** Records in the audit log that the user reveals a config. Fails without read permission. */
export async function recordReveal(key: ConfigKey): Promise<void> {
  await getDiff({ key, from: "current", to: "absent" }, true);
}

export type MaskedVersion = ConfigKey &
  ConfigMetadata &
  Omit<Schemas["ConfigView"], "dataId" | "content" | "app" | "time"> & {
    /** `path = value` lines. Never publish this text. */
    maskedText: string;
    modified: number;
  };

/** Returns the masked view of a version, or `undefined` if the version does not exist. */
export async function getMaskedVersion(
  key: ConfigKey,
  version: VersionName,
  signal?: AbortSignal,
): Promise<MaskedVersion | undefined> {
  if (version === "absent") return undefined;
  try {
    const params = { ...keyParams(key), version, sourceLines: version === "current" || undefined };
    const wire = await requestJson("GET", "/quorate/v1/configs/view", { params, signal });
    const { dataId, content, app, time, ...same } = wire;
    return { ...same, id: dataId, maskedText: content, application: app, modified: time };
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
