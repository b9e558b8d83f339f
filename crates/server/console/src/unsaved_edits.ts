// Tracks the forms that have unsaved edits, so that leaving them needs a confirmation.

import { signal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";

/** Each form's function that discards its edits. */
const editedForms = new Set<() => void>();

/** The outcomes of the open confirmation, if there is one. */
export const discardQuestion = signal<{ discard: () => void; keep?: (() => void) | undefined } | undefined>(undefined);

/** Protects a form while it has edits. `close` is for a form that can outlive a navigation, such as a dialog. */
export function useUnsavedEdits(hasEdits: boolean, close?: () => void): void {
  const latestClose = useRef(close);
  latestClose.current = close;
  useLayoutEffect(() => {
    const discard = () => latestClose.current?.();
    if (hasEdits) editedForms.add(discard);
    return () => void editedForms.delete(discard);
  }, [hasEdits]);
}

/** Calls `leave`, after a confirmation if a form has edits. Calls `keep` if the user declines. */
export function confirmLeaving(leave: () => void, keep?: () => void): void {
  if (editedForms.size === 0) return leave();
  const discard = () => {
    for (const close of editedForms) close();
    leave();
  };
  discardQuestion.value = { discard, keep };
}

addEventListener("beforeunload", (event) => {
  if (editedForms.size > 0) event.preventDefault();
});
