// Encryption at rest API: the keys that each node has and needs, and their rotation.

import { requestJson } from "./client.ts";

export interface NodeEncryption {
  id: string;
  address: string;
  /** `unknown` if the node is unreachable or runs an older release. */
  state: "off" | "complete" | "waiting" | "rewriting" | "blocked" | "unknown";
  error: string | null;
  /** The keys in the node's key file. */
  availableKeys: string[];
  /** The keys that the node's files use. */
  neededKeys: string[];
  plaintextFiles: number;
  pendingFiles: number;
  /** Files that are never rewritten. The operator deletes them. */
  leftovers: { path: string; keys: string[]; hasPlaintext: boolean }[];
}

export interface EncryptionStatus {
  /** `null` while encryption is off. */
  activeKey: string | null;
  /** Whether every file of every node uses the active key. */
  isComplete: boolean;
  /** The keys of the retained scheduled backups. */
  backupKeys: string[];
  hasPlaintextBackups: boolean;
  nodes: NodeEncryption[];
}

export const getEncryption = async (signal?: AbortSignal): Promise<EncryptionStatus> =>
  (await requestJson("GET", "/quorate/v1/encryption", { signal })) as EncryptionStatus;

/** Makes a key the active one, which also enables encryption. Every member must have the key. */
export async function rotateKey(keyId: string): Promise<void> {
  await requestJson("POST", "/quorate/v1/encryption/rotate", { json: { keyId } });
}
