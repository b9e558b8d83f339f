// Toasts that report the result of an action.

import { signal } from "@preact/signals";
import type { JSX } from "preact";

import { errorMessage } from "../api/client.ts";
import { lastOmissions } from "../api/kinds.ts";
import { t } from "../i18n.ts";
import { confirmLeaving } from "../unsaved_edits.ts";
import { onSessionEvent } from "../session.ts";
import { Icon } from "./icon.tsx";
import { Omissions } from "./omissions.tsx";

interface Toast {
  text: string;
  isBad: boolean;
  action?: { text: string; act: () => void } | undefined;
}

const toast = signal<Toast | undefined>(undefined);
let timer = 0;

// A user must not run the previous user's Undo.
onSessionEvent("newUser", () => (toast.value = undefined));

const closeOmissions = (): void => void (lastOmissions.value = []);
onSessionEvent("newUser", closeOmissions);

/** Shows a toast for 12 seconds. Returns a function that reports whether this toast is still shown. */
export function showToast(text: string, action?: Toast["action"]): () => boolean {
  const current: Toast = { text, isBad: false, action };
  toast.value = current;
  clearTimeout(timer);
  timer = window.setTimeout(() => (toast.value = undefined), 12_000);
  return () => toast.peek() === current;
}

/** Shows the result of an action that needs attention, until the user closes it. */
export function showWarning(text: string): void {
  clearTimeout(timer);
  toast.value = { text, isBad: false };
}

/** Shows an error toast until the user closes it. */
export function showError(error: unknown): void {
  clearTimeout(timer);
  toast.value = { text: errorMessage(error), isBad: true };
}

export function Toasts(): JSX.Element {
  const shown = toast.value;
  const close = () => (toast.value = undefined);
  return (
    <div class="toasts" role="status" aria-live="polite">
      {lastOmissions.value.length > 0 && (
        <div class="toast">
          <Omissions all={lastOmissions.value} max={3} />
          <button type="button" class="quiet square" aria-label={t("close")} onClick={closeOmissions}>
            <Icon name="close" />
          </button>
        </div>
      )}
      {shown !== undefined && (
        <div class={shown.isBad ? "toast bad" : "toast"}>
          <span>{shown.text}</span>
          {shown.action !== undefined && (
            <button
              type="button"
              class="quiet"
              onClick={() => {
                close();
                confirmLeaving(() => shown.action?.act());
              }}
            >
              {shown.action.text}
            </button>
          )}
          <button type="button" class="quiet square" aria-label={t("close")} onClick={close}>
            <Icon name="close" />
          </button>
        </div>
      )}
    </div>
  );
}
