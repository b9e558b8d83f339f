// Display names of users and authors.

/** Returns whether the user comes from an external identity provider. Such names have the form "issuer name". */
export const isExternalUser = (user: string): boolean => user.includes(" ");

/** Removes the trailing "(subject)" from an external user's name. */
export const displayName = (user: string): string => user.replace(/^(\S+ .+) \([^()]+\)$/, "$1");

/** Returns the author's display name, or the client address for an anonymous write. */
export const author = ({ user, address }: { user: string | null; address: string | null }): string =>
  displayName(user ?? "") || (address ?? "");
