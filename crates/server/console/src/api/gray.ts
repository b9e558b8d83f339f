// Gray release API. A gray release serves different content to the clients that its target selects.

import { addressSpellings, canonicalAddress } from "../client_addresses.ts";
import { isNotFound, requestData, requestJson } from "./client.ts";
import { type ConfigKey, type ConfigVersion, keyParams, nacosKeyParams } from "./configs.ts";
import type { CursorPage } from "./history.ts";
import type { Schemas } from "./schema.ts";

/** Selects clients by IP address, by tag or by an expression over their connection labels. */
export type GrayTarget = { addresses: string[] } | { tag: string } | { labels: string };

export type GrayRelease = ConfigKey &
  Omit<Schemas["GrayRelease"], "dataId" | "addresses" | "tag" | "labels"> & { target: GrayTarget };

export interface GrayVersion extends GrayRelease {
  content: string;
  encryptedDataKey: string;
  /** The formal version at the release's start, if it was requested. */
  base: Schemas["GrayContent"]["base"];
}

function toRelease({ dataId, addresses, tag, labels, ...same }: Schemas["GrayRelease"]): GrayRelease {
  if (labels !== undefined) return { ...same, id: dataId, target: { labels } };
  const target = tag === null ? { addresses: [...new Set(addresses?.map(canonicalAddress))] } : { tag };
  return { ...same, id: dataId, target };
}

export const grayName = (target: GrayTarget): string =>
  "addresses" in target ? "beta" : "tag" in target ? `tag_${target.tag}` : `labels_${target.labels}`;

/** Returns whether a target selects a client. The server does not report labels, so an expression selects none. */
export const selectsClient = (target: GrayTarget, client: { address: string; tag: string }): boolean =>
  "addresses" in target
    ? target.addresses.includes(canonicalAddress(client.address))
    : "tag" in target && client.tag === target.tag;

const precedence = ({ target }: GrayRelease): number => ("addresses" in target ? 0 : "tag" in target ? 1 : 2);

const LIST = "/quorate/v1/gray";
const CONFIG = "/v3/console/cs/config";

/** Returns a page of active gray releases. Without a namespace, it covers all namespaces. */
export async function listGrayReleases(
  filter: { namespace?: string | undefined; name?: string | undefined; group?: string; dataId?: string },
  after: string | undefined,
  signal?: AbortSignal,
): Promise<CursorPage<GrayRelease> & { total: number }> {
  const { releases, ...page } = await requestJson("GET", LIST, { params: { ...filter, after }, signal });
  return { ...page, items: releases.map(toRelease) };
}

/** Returns a config's active gray releases, in the order in which clients are matched. */
export async function getGrayReleases(key: ConfigKey, signal?: AbortSignal): Promise<GrayRelease[]> {
  const { items } = await listGrayReleases(keyParams(key), undefined, signal);
  return items.toSorted((a, b) => precedence(a) - precedence(b));
}

/** Returns a gray release with its content, or `undefined` if it is not active. */
export async function getGrayVersion(
  key: ConfigKey,
  name: string,
  signal?: AbortSignal,
  withBase?: boolean,
): Promise<GrayVersion | undefined> {
  try {
    const params = { ...keyParams(key), name, withBase };
    const wire = await requestJson("GET", `${LIST}/release`, { params, signal });
    return { ...toRelease(wire), content: wire.content, encryptedDataKey: wire.encryptedDataKey, base: wire.base };
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}

interface GrayWrite {
  key: ConfigKey;
  version: ConfigVersion;
  target: GrayTarget;
  /** The release that is being edited. Its content must not have changed. */
  replaced: GrayRelease | undefined;
  note: string;
}

/** Starts or replaces a gray release. */
export async function publishGrayRelease({ key, version, target, replaced, note }: GrayWrite): Promise<void> {
  if ("labels" in target) {
    const json = {
      ...target,
      content: version.content,
      encryptedDataKey: version.encryptedDataKey,
      note: note || undefined,
    };
    await requestJson("PUT", `${LIST}/release`, { params: keyParams(key), json });
    return;
  }
  // Without a rule, the route would publish to all clients.
  if ("tag" in target ? target.tag.trim() === "" : target.addresses.length === 0) throw new RangeError("empty target");
  const { content, application: appName, encryptedDataKey } = version;
  const type = version.type || undefined;
  const tag = "tag" in target ? target.tag : undefined;
  const params = { ...nacosKeyParams(key), content, type, appName, encryptedDataKey, tag, note: note || undefined };
  const headers: Record<string, string> = replaced?.md5 ? { casMd5: replaced.md5 } : {};
  if ("addresses" in target) headers["betaIps"] = target.addresses.flatMap(addressSpellings).join(",");
  await requestData("POST", CONFIG, { params, headers });
}

/** Stops a gray release, so that its clients receive the current version. */
export async function stopGrayRelease(release: GrayRelease, note: string, emergency?: string): Promise<void> {
  const params = { ...keyParams(release), name: release.name, note: note || undefined, emergency };
  await requestJson("DELETE", `${LIST}/release`, { params });
}
