// Badges and status dots, colored by severity.

import type { ComponentChildren, JSX } from "preact";

export type Tone = "neutral" | "info" | "good" | "warn" | "bad";

interface BadgeProps {
  tone?: Tone;
  title?: string | undefined;
  children: ComponentChildren;
}

export function Badge({ tone = "neutral", title, children }: BadgeProps): JSX.Element {
  return (
    <span class={`badge ${tone}`} title={title}>
      {children}
    </span>
  );
}

/** A colored dot followed by text. */
export function Status({ tone = "neutral", title, children }: BadgeProps): JSX.Element {
  return (
    <span class={`dot ${tone}`} title={title}>
      {children}
    </span>
  );
}
