// Checks new passwords in forms. The server accepts any password that Nacos accepts, including weak ones.

import { t } from "./i18n.ts";

export const MIN_PASSWORD_LENGTH = 8;
/** The limit of bcrypt, which the server enforces. */
const MAX_PASSWORD_BYTES = 72;
const MIN_DISTINCT_CHARACTERS = 4;
const COMMON_WORDS = /nacos|quorate|admin|passw[o0]rd|changeme|qwerty(uiop)?/g;

/** Returns why a new password is rejected, or `undefined` if it is acceptable. */
export function passwordError(password: string, username: string): string | undefined {
  if (Array.from(password).length < MIN_PASSWORD_LENGTH) return t("passwordTooShort", { n: MIN_PASSWORD_LENGTH });
  if (new TextEncoder().encode(password).length > MAX_PASSWORD_BYTES) {
    return t("passwordTooLong", { n: MAX_PASSWORD_BYTES });
  }
  const remainder = password.toLowerCase().replaceAll(username.toLowerCase(), "").replace(COMMON_WORDS, "");
  const isGuessable = /^\d*$/.test(remainder) || new Set(remainder).size < MIN_DISTINCT_CHARACTERS;
  return isGuessable ? t("passwordGuessable") : undefined;
}
