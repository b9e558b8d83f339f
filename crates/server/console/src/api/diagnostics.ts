// Translates syntax errors and warnings. The server sends them without a code, so they are matched by text.
// Text that matches no pattern is shown unchanged.

import { type MessageKey, t } from "../i18n.ts";

interface MessagePattern {
  key: MessageKey;
  /** Its named groups fill the message's placeholders. */
  pattern: RegExp;
}

const SYNTAX_ERRORS: readonly MessagePattern[] = [
  { key: "syntaxDuplicateKey", pattern: /^duplicate (mapping )?key/ },
  { key: "syntaxUnclosed", pattern: /^unclosed (bracket|table|array|inline table)/ },
  {
    key: "syntaxUnclosedQuote",
    pattern: /^(unclosed quote|EOF while parsing a string|invalid (basic|literal) string)/,
  },
  { key: "syntaxMisplacedColon", pattern: /^(mapping values are not allowed|illegal placement of ':')/ },
  { key: "syntaxIndentation", pattern: /^while parsing a block (mapping|collection)/ },
  { key: "syntaxTab", pattern: /^tabs disallowed/ },
  { key: "syntaxAlias", pattern: /^(reference to unknown value|while scanning an anchor or alias)/ },
  { key: "syntaxQuoteValue", pattern: /^(unexpected character; quote|string values must be quoted)/ },
  { key: "syntaxJsonKey", pattern: /^key must be a string/ },
  { key: "syntaxEscape", pattern: /unknown escape character|^invalid escape|^malformed \\uxxxx escape/ },
  { key: "syntaxControlCharacter", pattern: /^control character/ },
  { key: "syntaxNumber", pattern: /^invalid number/ },
  { key: "syntaxTrailing", pattern: /^(trailing characters|invalid trailing content)/ },
  { key: "syntaxEnd", pattern: /^(EOF while parsing|unexpected end of document)/ },
  { key: "syntaxByteOrderMark", pattern: /^content starts with a byte order mark/ },
  { key: "syntaxClosingTag", pattern: /^closing tag does not match/ },
  { key: "syntaxMalformedTag", pattern: /^malformed (opening|closing) tag/ },
  { key: "syntaxEntity", pattern: /^(undefined|malformed) entity/ },
  { key: "syntaxRootElement", pattern: /^(no root element|text outside the root element)/ },
  { key: "syntaxExpectedValue", pattern: /^expected (value|ident)/ },
  { key: "syntaxExpectedEither", pattern: /expected (?<first>['`].['`]) or (?<second>['`].['`])$/ },
  { key: "syntaxExpected", pattern: /expected (?<token>['`].['`])$/ },
];

const WARNINGS: readonly MessagePattern[] = [
  { key: "warningEmptyRole", pattern: /^role (?<role>\S+) has no permissions/ },
  { key: "warningRoleCase", pattern: /^role (?<name>\S+) differs from role (?<other>\S+) only in case/ },
  { key: "warningNamespaceCase", pattern: /^namespace (?<name>\S+) differs from namespace (?<other>\S+) only in case/ },
  { key: "warningStillGranted", pattern: /^role (?<role>\S+) still has the permission (?<permission>.+)$/ },
  { key: "warningDiscovery", pattern: /^the issuer was added, .*? discovery succeeds: (?<reason>.+)$/s },
  { key: "warningNoEndpoints", pattern: /^browser login will fail: the provider has no authorization/ },
  { key: "warningOfflineAccess", pattern: /^the provider does not list the offline_access scope/ },
  { key: "warningStarts", pattern: /^after .* rollout (?<id>\d+) no longer needs approval, and can start at once$/ },
  { key: "warningNoApproval", pattern: /^after .* rollout (?<id>\d+) no longer needs approval$/ },
  { key: "warningFewerApprovals", pattern: /^after .* rollout (?<id>\d+) needs (?<n>\d+) \w+ instead of \d+$/ },
  { key: "warningEndsPeriod", pattern: /^this rollout ends the period of a weekly freeze/ },
  { key: "affectedHidden", pattern: /^this policy change affects (?<n>\d+) rollouts? that you cannot see$/ },
];

/** Returns the message of the first pattern that matches. */
function translate(patterns: readonly MessagePattern[], text: string): string {
  for (const { key, pattern } of patterns) {
    const match = pattern.exec(text);
    if (match !== null) return t(key, match.groups);
  }
  return text;
}

/** Translates a parser's explanation, and omits the name of the format. */
export const explainSyntaxError = (text: string): string =>
  /^invalid JSON: .*\bcomment/.test(text)
    ? t("syntaxJsonComment")
    : translate(SYNTAX_ERRORS, text.replace(/^invalid \w+: /, ""));

export const translateWarning = (text: string): string => translate(WARNINGS, text);
