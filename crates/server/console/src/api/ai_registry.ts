// The parts of the AI registry API that MCP servers and agents share.

import { asObject, asText, type JsonObject, parseExact } from "../json.ts";
import { ApiError, requestData, requestNacos } from "./client.ts";
import type { NacosRoute } from "./schema.ts";

/** Identifies an MCP server or an agent. */
export interface AiKey {
  namespace: string;
  name: string;
}

export interface AiVersion {
  version: string;
  /** `undefined` if the stored date is missing or malformed. */
  releasedMs: number | undefined;
  isLatest: boolean;
}

export const toVersion = (version: unknown, date: unknown, isLatest: unknown): AiVersion => ({
  version: asText(version),
  releasedMs: Date.parse(asText(date)) || undefined,
  isLatest: isLatest === true,
});

export interface WirePage {
  totalCount: number;
  pageItems: JsonObject[];
  /** Stored indexes that the server cannot use. */
  ignored?: { dataId: string; reason: string }[];
}

/** Returns the paging parameters of a substring search. `page` is 0-based. */
export const pageParams = (page: number, size: number) => ({ search: "blur", pageNo: page + 1, pageSize: size });

export interface ReadOptions {
  signal?: AbortSignal;
  /** Waits for all earlier writes. Set it when the result will be written back. */
  isConsistent?: boolean;
}

/** Fetches a document without changing its numbers. */
export async function getDocument(
  path: NacosRoute,
  params: Record<string, string | undefined>,
  { signal, isConsistent = false }: ReadOptions,
): Promise<JsonObject> {
  const consistency = isConsistent ? "linearizable" : undefined;
  const response = await requestNacos("GET", path, { params: { ...params, consistency }, signal });
  return asObject(asObject(parseExact(await response.text()))["data"]);
}

/** The way in which a write meets the namespace's policy. A direct write has no fields. */
export interface PolicyPath {
  requestApproval?: true;
  /** The reason for bypassing the policy. */
  emergency?: string;
  note?: string;
}

/** Thrown for a write that waits in a rollout, so that no caller reports it as done. */
export class WritePending extends Error {
  constructor(readonly rollout: number) {
    super();
  }
}

/** Throws `WritePending` if the `rollout` field of a response is set. */
export function checkWritten(rollout: unknown): void {
  if (typeof rollout === "number") throw new WritePending(rollout);
}

/** Returns the field of a document that the server has found to be missing or of the wrong type. */
export function rejectedField(error: unknown): { document: string; path: string } | undefined {
  if (!(error instanceof ApiError) || error.status !== 400) return undefined;
  const named = /(agentCard|\w+Specification)\.([^\s`]+)|`(remoteServerConfig|frontEndpointConfigList)`/;
  const [, document = "serverSpecification", inner, path = inner] = named.exec(error.message) ?? [];
  return path === undefined ? undefined : { document, path };
}

/** Sends a write to one of Nacos's routes. */
export async function writeRegistry(
  method: "POST" | "PUT" | "DELETE",
  path: NacosRoute,
  params: Record<string, string | boolean | undefined>,
  policy: PolicyPath,
): Promise<void> {
  const result = await requestData(method, path, { params: { ...params, ...policy } });
  checkWritten(asObject(result)["rollout"]);
}
