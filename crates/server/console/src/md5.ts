// MD5, which the server uses to identify config content. The Web Crypto API does not provide it.

import { md5 as digest } from "@noble/hashes/legacy.js";
import { bytesToHex } from "@noble/hashes/utils.js";

/** Returns the MD5 digest of bytes, or of a string's UTF-8 encoding, in lowercase hex. */
export const md5 = (content: string | Uint8Array): string =>
  bytesToHex(digest(typeof content === "string" ? new TextEncoder().encode(content) : content));
