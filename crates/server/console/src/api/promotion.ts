// Promotion API: compares two configs by key, and merges the selected keys.

import { requestJson } from "./client.ts";
import { type ConfigKey, keyParams } from "./configs.ts";
import type { ResponseOf, Schemas, Variants } from "./schema.ts";

export type KeyChange = Promotion["changes"][number];
export type Obstacle = Variants<"PromotionObstacle">;
export type Promotion = ResponseOf<"POST", "/quorate/v1/configs/promotion">;

/** Returns the configs that correspond although their names differ, such as `a-staging.yaml` and `a-prod.yaml`. */
export async function listPairs(from: string, to: string, signal: AbortSignal): Promise<Schemas["ProfilePair"][]> {
  const params = { namespace: from, toNamespace: to };
  return (await requestJson("GET", "/quorate/v1/configs/pairs", { params, signal })).pairs;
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
  const params = { reveal: reveal === true };
  return await requestJson("POST", "/quorate/v1/configs/promotion", { params, json, signal });
}
