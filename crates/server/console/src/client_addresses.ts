// Parses client IP addresses as people type or paste them.

const IPV4 = /^((25[0-5]|2[0-4]\d|1\d\d|[1-9]?\d)(\.(?!$)|$)){4}$/;

/** Returns the canonical form of an IP address without its port, or `undefined` if the text is not an address. */
export function parseAddress(text: string): string | undefined {
  const ipv4 = text.replace(/:\d{1,5}$/, "");
  if (IPV4.test(ipv4)) return ipv4;
  const ipv6 = text.replace(/^\[(.*)\](:\d{1,5})?$/, "$1");
  if (!/^[\da-f:.]+$/i.test(ipv6)) return undefined;
  try {
    return new URL(`http://[${ipv6}]`).hostname.slice(1, -1);
  } catch {
    return undefined;
  }
}

/** Returns the canonical form of an address, or the text itself if a client reported something else. */
export const canonicalAddress = (text: string): string => parseAddress(text) ?? text;

/**
 * Returns the spellings under which a client can appear. The server compares addresses as strings, and IPv6 addresses
 * are compressed by proxies but not by Java.
 */
export function addressSpellings(address: string): string[] {
  const [head, tail] = address.split("::").map((part) => (part === "" ? [] : part.split(":")));
  if (head === undefined || tail === undefined || parseAddress(address) === undefined) return [address];
  return [address, [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail].join(":")];
}

export interface AddressList {
  addresses: string[];
  invalid: string[];
}

/** Parses a list separated by commas, semicolons or whitespace. `reported` addresses are accepted in any form. */
export function parseAddressList(text: string, reported: string[]): AddressList {
  // NFKC converts the full-width digits and punctuation of Chinese input methods.
  const plain = text.normalize("NFKC").replaceAll("。", ".");
  const items = plain.split(/[\s,;、"'\u200b]+/).filter((item) => !/^[-[\]]*$/.test(item));
  const list: AddressList = { addresses: [], invalid: [] };
  for (const item of items) {
    const address = parseAddress(item) ?? parseAddress(item.replace(/^\[|\]$/g, ""));
    if (address !== undefined || reported.includes(item)) list.addresses.push(address ?? item);
    else list.invalid.push(item);
  }
  return { addresses: [...new Set(list.addresses)], invalid: list.invalid };
}
