// How people are called who did something.

/** Names of users who have no password here have a space: the issuer stands before it. */
export const isOfIssuer = (user: string): boolean => user.includes(" ");

/** Without what tells one from all others at an issuer, which stands behind the name. */
export const called = (user: string): string => user.replace(/^(\S+ .+) \([^()]+\)$/, "$1");

/** Who wrote something; where nobody logs in, from where. */
export const author = ({ user, address }: { user: string; address: string }): string => called(user) || address;
