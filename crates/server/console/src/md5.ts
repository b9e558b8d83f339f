// MD5, which the server uses to identify config content. The Web Crypto API does not provide it.

const SHIFTS = [7, 12, 17, 22, 5, 9, 14, 20, 4, 11, 16, 23, 6, 10, 15, 21] as const;
const SINES = Uint32Array.from({ length: 64 }, (_, index) => Math.abs(Math.sin(index + 1)) * 2 ** 32);
const BLOCK = 64;

/** Returns the round function's value for a step, and the index of the block word that the step uses. */
function roundFunction(index: number, b: number, c: number, d: number): [number, number] {
  if (index < 16) return [(b & c) | (~b & d), index];
  if (index < 32) return [(d & b) | (~d & c), (5 * index + 1) % 16];
  if (index < 48) return [b ^ c ^ d, (3 * index + 5) % 16];
  return [c ^ (b | ~d), (7 * index) % 16];
}

/** Returns the MD5 digest (RFC 1321) in lowercase hex. */
export function md5(text: string): string {
  const bytes = new TextEncoder().encode(text);
  // Padding: a single 1 bit, then zeros, then the message length in bits.
  const size = Math.ceil((bytes.length + 9) / BLOCK) * BLOCK;
  const padded = new Uint8Array(size);
  padded.set(bytes);
  padded[bytes.length] = 0x80;
  const words = new DataView(padded.buffer);
  words.setBigUint64(size - 8, BigInt(bytes.length) * 8n, true);
  const state = new Uint32Array([0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476]);
  for (let from = 0; from < size; from += BLOCK) {
    let [a = 0, b = 0, c = 0, d = 0] = state;
    for (let index = 0; index < 64; index++) {
      const [mix, word] = roundFunction(index, b, c, d);
      const sum = (a + mix + (SINES[index] ?? 0) + words.getUint32(from + 4 * word, true)) | 0;
      const by = SHIFTS[4 * (index >> 4) + (index % 4)] ?? 0;
      [a, d, c, b] = [d, c, b, (b + ((sum << by) | (sum >>> (32 - by)))) | 0];
    }
    for (const [index, part] of [a, b, c, d].entries()) state[index] = (state[index] ?? 0) + part;
  }
  const digest = new DataView(new ArrayBuffer(16));
  for (const [index, part] of state.entries()) digest.setUint32(4 * index, part, true);
  return Array.from(new Uint8Array(digest.buffer), (byte) => byte.toString(16).padStart(2, "0")).join("");
}
