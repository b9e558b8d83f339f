// An inline message, colored by severity.

import type { ComponentChildren, JSX } from "preact";

import type { Tone } from "./badge.tsx";
import { Icon } from "./icon.tsx";

const ICONS = { neutral: "info", info: "info", good: "success", warn: "warning", bad: "error" } as const;

interface AlertProps {
  tone?: Tone;
  title?: string | undefined;
  actions?: ComponentChildren;
  children?: ComponentChildren;
}

export function Alert({ tone = "info", title, actions, children }: AlertProps): JSX.Element {
  return (
    <div class={`alert with-icon ${tone}`} role={tone === "bad" || tone === "warn" ? "alert" : "note"}>
      <Icon name={ICONS[tone]} />
      <div class="alert-text">
        {title !== undefined && <strong>{title} </strong>}
        {children}
      </div>
      {actions && <div class="inline">{actions}</div>}
    </div>
  );
}
