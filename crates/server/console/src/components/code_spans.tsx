// Text in which backticks mark commands and names, as in the server's remedies.

import type { JSX } from "preact";

export function CodeSpans({ text }: { text: string }): JSX.Element {
  return <>{text.split(/`([^`]+)`/).map((part, at) => (at % 2 === 0 ? part : <code key={part}>{part}</code>))}</>;
}
