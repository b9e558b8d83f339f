// Modal dialogs. Escape and the close button dismiss them, and the browser traps the focus.
// Dismissing a dialog that has edits needs a confirmation. Its Cancel button does not.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import { errorMessage } from "../api/client.ts";
import { formatList, t } from "../i18n.ts";
import { discardQuestion, useUnsavedEdits } from "../unsaved_edits.ts";
import { type Fact, Facts } from "./facts.tsx";
import { Icon } from "./icon.tsx";

/** The width of a dialog. Its height follows the content. */
type DialogSize = "small" | "medium" | "large";

interface DialogProps {
  title: string;
  size?: DialogSize | undefined;
  /** Shorthand for the large size. */
  isWide?: boolean;
  /** Whether there are edits that the dialog cannot detect, such as those in a code editor. */
  hasEdits?: boolean;
  /** Whether the edits have been submitted. */
  isSaving?: boolean;
  /** If absent, the user cannot dismiss the dialog. */
  onClose?: () => void;
  children: ComponentChildren;
}

export function Dialog({
  title,
  isWide = false,
  size = isWide ? "large" : "small",
  hasEdits = false,
  isSaving = false,
  onClose,
  children,
}: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const heading = useId();
  useEffect(() => {
    const shown = dialog.current;
    shown?.showModal();
    return () => shown?.close();
  }, []);
  const [hasInput, setHasInput] = useState(false);
  const isUnsaved = (hasEdits || hasInput) && !isSaving && onClose !== undefined;
  useUnsavedEdits(isUnsaved, onClose);
  const noteInput =
    (controls: string) =>
    ({ target }: Event) => {
      if (target instanceof Element && target.closest(controls)?.closest("dialog") === dialog.current)
        setHasInput(true);
    };
  const dismiss = (event: Event) => {
    event.preventDefault();
    if (isUnsaved) discardQuestion.value = { discard: onClose };
    else onClose?.();
  };
  // The browser's own handling of Escape can dismiss several stacked dialogs at once.
  const dismissOnEscape = (event: KeyboardEvent) => {
    if (event.key === "Escape" && !event.defaultPrevented && !event.isComposing) dismiss(event);
  };
  // Browsers close a dialog on a repeated Escape even if the cancel event is prevented.
  const reopen = () => {
    if (dialog.current?.isConnected === true && !dialog.current.open) dialog.current.showModal();
  };
  return (
    // oxlint-disable-next-line jsx-a11y/no-noninteractive-element-interactions -- the events of its controls
    <dialog
      ref={dialog}
      class={`dialog ${size}`}
      aria-labelledby={heading}
      // The cancel event of a file input bubbles.
      onCancel={(event) => event.target === dialog.current && dismiss(event)}
      onClose={reopen}
      onKeyDown={dismissOnEscape}
      onInput={noteInput("input:not([type=search]), select, textarea")}
      // These buttons add and remove rows.
      onClickCapture={noteInput("fieldset button")}
    >
      <header>
        <h2 id={heading} tabIndex={-1} autofocus={size === "large"}>
          {title}
        </h2>
        {onClose !== undefined && (
          <button type="button" class="quiet square" aria-label={t("close")} onClick={dismiss}>
            <Icon name="close" />
          </button>
        )}
      </header>
      {children}
    </dialog>
  );
}

export interface FormDialogProps {
  title: string;
  /** Label of the submit button. */
  action: string;
  /** Identifies what the action applies to, such as the namespace and the Data ID. */
  facts?: readonly Fact[];
  size?: DialogSize;
  isWide?: boolean;
  isDangerous?: boolean;
  isReady?: boolean;
  /** The label of each required field that is empty. They disable the submit button, and are named beside it. */
  missing?: (string | false)[];
  /** A second button, which submits the dialog in another way. */
  otherAction?: { label: string; isReady: boolean; onDone: () => Promise<void> } | undefined;
  /** Runs before `onDone`. If it returns false, `onDone` does not run and the dialog stays open. */
  confirm?: (() => Promise<boolean>) | undefined;
  /** Runs on submit. The dialog closes on success and shows the error on failure. */
  onDone: () => Promise<void>;
  onClose: () => void;
  children?: ComponentChildren;
}

/** A dialog with submit and cancel buttons. */
export function FormDialog(props: FormDialogProps): JSX.Element {
  const { title, action, isWide = false, isDangerous = false, isReady = true, onDone, onClose, children } = props;
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const { otherAction } = props;
  const missing = (props.missing ?? []).filter((it) => it !== false);
  const run = async (act: () => Promise<void>): Promise<void> => {
    if (props.confirm !== undefined && !(await props.confirm())) return setBusy(false);
    await act();
    onClose();
  };
  const submit = (event: Event, act = onDone) => {
    event.preventDefault();
    setBusy(true);
    setError("");
    run(act).catch((cause: unknown) => {
      setError(errorMessage(cause));
      setBusy(false);
    });
  };
  return (
    <Dialog title={title} size={props.size} isWide={isWide} isSaving={isBusy} onClose={onClose}>
      <form onSubmit={submit}>
        <div class="body">
          {props.facts !== undefined && props.facts.length > 0 && (
            <Facts facts={props.facts} isInline={isWide || props.size === "large"} />
          )}
          {children}
        </div>
        {error !== "" && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          {missing.length > 0 && <small class="muted">{t("stillRequired", { names: formatList(missing) })}</small>}
          <button type="button" class="button" onClick={onClose}>
            {t("cancel")}
          </button>
          {otherAction !== undefined && (
            <button
              type="button"
              class="button danger-outline"
              disabled={isBusy || !otherAction.isReady}
              onClick={(event) => event.detail <= 1 && submit(event, otherAction.onDone)}
            >
              {otherAction.label}
            </button>
          )}
          <button
            type="submit"
            class={isDangerous ? "button danger" : "button primary"}
            disabled={isBusy || !isReady || missing.length > 0}
            // The second click of a double click would accept a confirmation that the first one has opened.
            onClick={(event) => event.detail > 1 && event.preventDefault()}
          >
            {action}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}

/** Asks the user to confirm an action. The children describe its consequences. */
export function ConfirmDialog(props: FormDialogProps & { facts: readonly Fact[] }): JSX.Element {
  return <FormDialog {...props} />;
}

/** Shows the confirmation that `discardQuestion` holds. */
export function DiscardEditsDialog(): JSX.Element | null {
  const question = discardQuestion.value;
  if (question === undefined) return null;
  const answer = (outcome: "keep" | "discard") => () => {
    discardQuestion.value = undefined;
    question[outcome]?.();
  };
  return (
    <Dialog title={t("discardEditsTitle")} onClose={answer("keep")}>
      <p class="body">{t("discardEditsText")}</p>
      <footer>
        <button type="button" class="button" onClick={answer("keep")}>
          {t("cancel")}
        </button>
        <button type="button" class="button danger" onClick={answer("discard")}>
          {t("discardEdits")}
        </button>
      </footer>
    </Dialog>
  );
}
