// Encryption at rest API: the keys that each node has and needs, and their rotation.

import { requestJson } from "./client.ts";
import type { ResponseOf } from "./schema.ts";

export type NodeEncryption = EncryptionStatus["nodes"][number];
export type EncryptionStatus = ResponseOf<"GET", "/quorate/v1/encryption">;

export const getEncryption = (signal?: AbortSignal): Promise<EncryptionStatus> =>
  requestJson("GET", "/quorate/v1/encryption", { signal });

/** Makes a key the active one, which also enables encryption. Every member must have the key. */
export async function rotateKey(keyId: string): Promise<void> {
  await requestJson("POST", "/quorate/v1/encryption/rotate", { json: { keyId } });
}
