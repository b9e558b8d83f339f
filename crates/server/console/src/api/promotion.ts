// Promotion API: compares two configs by key, and merges the selected keys.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams } from "./configs.ts";
import type { ResponseOf } from "./schema.ts";

export type KeyChange = Promotion["changes"][number];
export type Obstacle = NonNullable<Promotion["obstacle"]>;
export type Promotion = ResponseOf<"POST", "/quorate/v1/configs/promotion">;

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
  const params = { reveal: reveal === true };
  return await requestJson("POST", "/quorate/v1/configs/promotion", { params, json, signal });
}
