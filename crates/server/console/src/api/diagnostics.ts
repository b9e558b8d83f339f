// Translates syntax errors and access warnings. The server sends them without a code, so they are matched by text.
// Text that matches no pattern is shown unchanged.

import { type MessageKey, t } from "../i18n.ts";

/** Patterns by message. The first match applies, and its named groups fill the placeholders. */
type MessagePatterns = Partial<Record<MessageKey, RegExp>>;

const SYNTAX_ERRORS: MessagePatterns = {
  syntaxDuplicateNamedKey: /^duplicate mapping key (?<key>`.*`)/s,
  syntaxDuplicateKey: /^duplicate key/,
  syntaxUnclosed: /^unclosed (bracket|table|array|inline table)/,
  syntaxUnclosedQuote: /^(unclosed quote|EOF while parsing a string|invalid (basic|literal) string)/,
  syntaxMisplacedColon: /^(mapping values are not allowed|illegal placement of ':')/,
  syntaxIndentation: /^while parsing a block (mapping|collection)/,
  syntaxTab: /^tabs disallowed/,
  syntaxAlias: /^(reference to unknown value|while scanning an anchor or alias)/,
  syntaxQuoteValue: /^(unexpected character; quote|string values must be quoted)/,
  syntaxJsonKey: /^key must be a string/,
  syntaxEscape: /unknown escape character|^invalid escape|^malformed \\uxxxx escape/,
  syntaxControlCharacter: /^control character/,
  syntaxNumber: /^invalid number/,
  syntaxTrailing: /^(trailing characters|invalid trailing content)/,
  syntaxEnd: /^(EOF while parsing|unexpected end of document)/,
  syntaxByteOrderMark: /^content starts with a byte order mark/,
  syntaxClosingTag: /^closing tag does not match/,
  syntaxMalformedTag: /^malformed (opening|closing) tag/,
  syntaxEntity: /^(undefined|malformed) entity/,
  syntaxRootElement: /^(no root element|text outside the root element)/,
  syntaxExpectedValue: /^expected (value|ident)/,
  syntaxExpectedEither: /expected (?<first>['`].['`]) or (?<second>['`].['`])$/,
  syntaxExpected: /expected (?<token>['`].['`])$/,
};

const ACCESS_WARNINGS: MessagePatterns = {
  warningEmptyRole: /^role (?<role>\S+) has no permissions/,
  warningRoleCase: /^role (?<name>\S+) differs from role (?<other>\S+) only in case/,
  warningNamespaceCase: /^namespace (?<name>\S+) differs from namespace (?<other>\S+) only in case/,
  warningStillGranted: /^role (?<role>\S+) still has the permission (?<permission>.+)$/,
  warningDiscovery: /^the issuer was added, .*? discovery succeeds: (?<reason>.+)$/s,
  warningNoEndpoints: /^browser login will fail: the provider has no authorization/,
  warningOfflineAccess: /^the provider does not list the offline_access scope/,
};

function translate(patterns: MessagePatterns, text: string): string {
  for (const [key, pattern] of Object.entries(patterns)) {
    const match = pattern.exec(text);
    if (match !== null) return t(key as MessageKey, match.groups);
  }
  return text;
}

/** Translates a parser's explanation, and omits the name of the format. */
export const explainSyntaxError = (text: string): string => translate(SYNTAX_ERRORS, text.replace(/^invalid \w+: /, ""));

export const translateAccessWarning = (text: string): string => translate(ACCESS_WARNINGS, text);
