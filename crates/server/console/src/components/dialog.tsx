// A question in front of the page. Escape and the cross close it; the browser keeps the focus inside.

import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import { textOf } from "../api/client.ts";
import { say } from "../i18n.ts";
import { Icon } from "./icon.tsx";

interface DialogProps {
  title: string;
  isWide?: boolean;
  /** Without it the dialog stays until what it asks for is done. */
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
  // Who insists closes it all the same.
  const reopen = () => {
    if (dialog.current?.isConnected === true && !dialog.current.open) dialog.current.showModal();
  };
  const look = isWide ? "dialog wide" : "dialog";
  return (
    <dialog ref={dialog} class={look} aria-labelledby={heading} onCancel={cancel} onClose={reopen}>
      <header>
        <h2 id={heading} tabIndex={-1} autofocus={isWide}>
          {title}
        </h2>
        {onClose !== undefined && (
          <button type="button" class="quiet square" aria-label={say("close")} onClick={onClose}>
            <Icon name="close" />
          </button>
        )}
      </header>
      {children}
    </dialog>
  );
}

interface AskedProps {
  title: string;
  /** What the button that does it says. */
  action: string;
  isWide?: boolean;
  isDangerous?: boolean;
  isReady?: boolean;
  /** Closes the dialog when it ends; why it failed is shown. */
  onDone: () => Promise<void>;
  onClose: () => void;
  children?: ComponentChildren;
}

/** A dialog with a form, or a question that is answered by doing it. */
export function Asked(props: AskedProps): JSX.Element {
  const { title, action, isWide = false, isDangerous = false, isReady = true, onDone, onClose, children } = props;
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const submit = (event: Event) => {
    event.preventDefault();
    setBusy(true);
    setError("");
    onDone().then(onClose, (why: unknown) => {
      setError(textOf(why));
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
            {say("cancel")}
          </button>
          <button type="submit" class={isDangerous ? "button danger" : "button main"} disabled={isBusy || !isReady}>
            {action}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
