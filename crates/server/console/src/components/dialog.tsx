// Modal dialogs. Escape and the close button dismiss them, and the browser traps the focus.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import { errorMessage } from "../api/client.ts";
import { t } from "../i18n.ts";
import { Icon } from "./icon.tsx";

interface DialogProps {
  title: string;
  isWide?: boolean;
  /** If absent, the user cannot dismiss the dialog. */
  onClose?: () => void;
  children: ComponentChildren;
}

export function Dialog({ title, isWide = false, onClose, children }: DialogProps): JSX.Element {
  const dialog = useRef<HTMLDialogElement>(null);
  const heading = useId();
  useEffect(() => {
    const shown = dialog.current;
    shown?.showModal();
    return () => shown?.close();
  }, []);
  const cancel = (event: Event) => {
    event.preventDefault();
    onClose?.();
  };
  // Browsers close a dialog on a repeated Escape even if the cancel event is prevented.
  const reopen = () => {
    if (dialog.current?.isConnected === true && !dialog.current.open) dialog.current.showModal();
  };
  const className = isWide ? "dialog wide" : "dialog";
  return (
    <dialog ref={dialog} class={className} aria-labelledby={heading} onCancel={cancel} onClose={reopen}>
      <header>
        <h2 id={heading} tabIndex={-1} autofocus={isWide}>
          {title}
        </h2>
        {onClose !== undefined && (
          <button type="button" class="quiet square" aria-label={t("close")} onClick={onClose}>
            <Icon name="close" />
          </button>
        )}
      </header>
      {children}
    </dialog>
  );
}

interface FormDialogProps {
  title: string;
  /** Label of the submit button. */
  action: string;
  isWide?: boolean;
  isDangerous?: boolean;
  isReady?: boolean;
  /** Runs on submit. The dialog closes on success and shows the error on failure. */
  onDone: () => Promise<void>;
  onClose: () => void;
  children?: ComponentChildren;
}

/** A form or confirmation dialog with submit and cancel buttons. */
export function FormDialog(props: FormDialogProps): JSX.Element {
  const { title, action, isWide = false, isDangerous = false, isReady = true, onDone, onClose, children } = props;
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = (event: Event) => {
    event.preventDefault();
    setBusy(true);
    setError("");
    onDone().then(onClose, (cause: unknown) => {
      setError(errorMessage(cause));
      setBusy(false);
    });
  };
  return (
    <Dialog title={title} isWide={isWide} onClose={onClose}>
      <form onSubmit={submit}>
        <div class="body">{children}</div>
        {error !== "" && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <button type="button" class="button" onClick={onClose}>
            {t("cancel")}
          </button>
          <button type="submit" class={isDangerous ? "button danger" : "button main"} disabled={isBusy || !isReady}>
            {action}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
