// Gray release API. A gray release serves different content to the clients that its target selects.

import { addressSpellings, canonicalAddress } from "../client_addresses.ts";
import { isNotFound, requestData, requestJson } from "./client.ts";
import { type ConfigKey, type ConfigVersion, keyParams, nacosKeyParams } from "./configs.ts";
import type { CursorPage } from "./history.ts";

/** Selects clients by IP address or by tag. */
export type GrayTarget = { addresses: string[] } | { tag: string };

export interface GrayRelease extends ConfigKey {
  /** `beta` for the release by address, or `tag_` and the tag. */
  name: string;
  target: GrayTarget;
  md5: string;
  revision: number;
  time: number;
  user: string;
  address: string;
  mayWrite: boolean;
}

export interface GrayVersion extends GrayRelease {
  content: string;
  encryptedDataKey: string;
}

type Wire<T> = Omit<T, "id" | "target"> & { dataId: string; addresses: string[] | null; tag: string | null };

function toRelease({ dataId, addresses, tag, ...same }: Wire<GrayRelease>): GrayRelease {
  const target = tag === null ? { addresses: [...new Set(addresses?.map(canonicalAddress))] } : { tag };
  return { ...same, id: dataId, target };
}

export const grayName = (target: GrayTarget): string => ("tag" in target ? `tag_${target.tag}` : "beta");

export const selectsClient = (target: GrayTarget, client: { address: string; tag: string }): boolean =>
  "tag" in target ? client.tag === target.tag : target.addresses.includes(canonicalAddress(client.address));

const LIST = "/quorate/v1/gray";
const CONFIG = "/v3/console/cs/config";

/** Returns a page of active gray releases. Without a namespace, it covers all namespaces. */
export async function listGrayReleases(
  filter: { namespace?: string | undefined; name?: string | undefined; group?: string; dataId?: string },
  after: string | undefined,
  signal?: AbortSignal,
): Promise<CursorPage<GrayRelease> & { total: number }> {
  const found = await requestJson("GET", LIST, { params: { ...filter, after }, signal });
  const { releases, ...page } = found as { releases: Wire<GrayRelease>[]; next: string | null; total: number };
  return { ...page, items: releases.map(toRelease) };
}

/** Returns a config's active gray releases, in the order in which clients are matched. */
export async function getGrayReleases(key: ConfigKey, signal?: AbortSignal): Promise<GrayRelease[]> {
  const { items } = await listGrayReleases(keyParams(key), undefined, signal);
  return items.toSorted((a, b) => Number("tag" in a.target) - Number("tag" in b.target));
}

/** Returns a gray release with its content, or `undefined` if it is not active. */
export async function getGrayVersion(
  key: ConfigKey,
  name: string,
  signal?: AbortSignal,
): Promise<GrayVersion | undefined> {
  try {
    const params = { ...keyParams(key), name };
    const wire = (await requestJson("GET", `${LIST}/release`, { params, signal })) as Wire<GrayVersion>;
    return { ...toRelease(wire), content: wire.content, encryptedDataKey: wire.encryptedDataKey };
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
  // Without a rule, the route would publish to all clients.
  if ("tag" in target ? target.tag.trim() === "" : target.addresses.length === 0) throw new RangeError("empty target");
  const { content, type, application: appName, encryptedDataKey } = version;
  const tag = "tag" in target ? target.tag : undefined;
  const params = { ...nacosKeyParams(key), content, type, appName, encryptedDataKey, tag, note: note || undefined };
  const headers: Record<string, string> = replaced === undefined ? {} : { casMd5: replaced.md5 };
  if ("addresses" in target) headers["betaIps"] = target.addresses.flatMap(addressSpellings).join(",");
  await requestData("POST", CONFIG, { params, headers });
}

/** Stops a gray release, so that its clients receive the current version. */
export async function stopGrayRelease(release: GrayRelease, note: string): Promise<void> {
  // Without a name, the route would delete the config.
  if (release.name.trim() === "") throw new RangeError("empty gray release name");
  const params = { ...nacosKeyParams(release), tag: release.name, note: note || undefined };
  await requestData("DELETE", CONFIG, { params });
}
