// Promotion API: compares two configs by key, and merges the selected keys.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams } from "./configs.ts";
import type { MaskedVersion, TextDiff } from "./masking.ts";

export interface KeyChange {
  key: string;
  kind: "added" | "changed" | "removed";
  source: string | null;
  target: string | null;
  isSecret: boolean;
  risks: ("overrides" | "unmasked")[];
}

export type Obstacle =
  | { code: "hidden"; subject: NonNullable<MaskedVersion["hidden"]> }
  | { code: "format" | "tooLarge" | "encrypted" | "managed" | "tooManyPatterns"; subject?: undefined }
  | { code: "malformedSource" | "malformedTarget"; subject: { format: string; line: number | null } }
  | { code: "unknownKey" | "unwritable" | "sideEffect" | "placeholder"; subject: string };

export interface Promotion {
  changes: KeyChange[];
  /** Why the selection has no result. */
  obstacle: Obstacle | null;
  /** The selected keys whose values refer to a key that the source defines and the result lacks. */
  unresolved?: { key: string; placeholder: string }[];
  diff: TextDiff | null;
  /** The content to publish, if it was requested. It is not masked. */
  content: string | null;
  sourceMd5: string;
  targetMd5: string | null;
}

interface PromotionOptions {
  keys: string[];
  reveal?: boolean;
  withContent?: boolean;
}

export async function planPromotion(
  source: ConfigKey,
  target: ConfigKey,
  { keys, reveal, withContent }: PromotionOptions,
  signal?: AbortSignal,
): Promise<Promotion> {
  const json = { source: keyParams(source), target: keyParams(target), selection: { keys }, withContent };
  const path = `/quorate/v1/configs/promotion?reveal=${reveal === true}`;
  return (await requestJson("POST", path, { json, signal })) as Promotion;
}
