// How an answer that is not there is shown; and notices of what was done.

import { signal } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";

import { textOf } from "../api/client.ts";
import { say } from "../i18n.ts";
import type { Answer } from "../hooks/query.ts";
import { Icon } from "./icon.tsx";

/** What was asked for, once it is there. */
export function Shown<T>({ of, children }: { of: Answer<T>; children: (data: T) => ComponentChildren }): JSX.Element {
  if (of.data !== undefined) {
    return (
      <>
        {of.error !== undefined && (
          <p class="warning" role="alert">
            {textOf(of.error)}
          </p>
        )}
        {children(of.data)}
      </>
    );
  }
  if (of.error !== undefined) {
    return (
      <div class="told" role="alert">
        <p>{textOf(of.error)}</p>
        <button type="button" class="button" onClick={of.again}>
          {say("retry")}
        </button>
      </div>
    );
  }
  return (
    <div class="told waits" role="status">
      {say("loading")}
    </div>
  );
}

interface Notice {
  text: string;
  isBad: boolean;
  action?: { text: string; act: () => void } | undefined;
}

const notice = signal<Notice | undefined>(undefined);
let timer = 0;

/** Says below the page what was done, for a while. Gives whether that is still what is said. */
export function tell(text: string, action?: Notice["action"]): () => boolean {
  const told: Notice = { text, isBad: false, action };
  notice.value = told;
  clearTimeout(timer);
  timer = window.setTimeout(() => (notice.value = undefined), 12_000);
  return () => notice.peek() === told;
}

/** Says why something was not done, until it is closed. */
export function complain(error: unknown): void {
  clearTimeout(timer);
  notice.value = { text: textOf(error), isBad: true };
}

export function Notices(): JSX.Element {
  const shown = notice.value;
  const close = () => (notice.value = undefined);
  return (
    <div class="notices" role="status" aria-live="polite">
      {shown !== undefined && (
        <div class={shown.isBad ? "notice bad" : "notice"}>
          <span>{shown.text}</span>
          {shown.action !== undefined && (
            <button
              type="button"
              class="quiet"
              onClick={() => {
                close();
                shown.action?.act();
              }}
            >
              {shown.action.text}
            </button>
          )}
          <button type="button" class="quiet square" aria-label={say("close")} onClick={close}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}
