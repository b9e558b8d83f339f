// Merge API: the server merges two edits of one content by key.

import { requestJson } from "./client.ts";
import type { Schemas } from "./schema.ts";

export type EditedTexts = Required<Omit<Schemas["MergeEditsRequest"], "dataId" | "type">>;
export type KeyMerge = Schemas["MergedByKey"];

export const mergeKeys = (dataId: string, type: string, texts: EditedTexts): Promise<KeyMerge> =>
  requestJson("POST", "/quorate/v1/configs/merge", { json: { ...texts, dataId, type } });
