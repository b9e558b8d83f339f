// A button that copies text, and a code block that has one.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { t } from "../i18n.ts";
import { Icon } from "./icon.tsx";
import { showError } from "./toast.tsx";

const CONFIRMATION_MS = 2000;

async function writeToClipboard(text: string): Promise<void> {
  if (isSecureContext) return navigator.clipboard.writeText(text);
  // The Clipboard API is unavailable over plain HTTP.
  const fill = (event: ClipboardEvent) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isCopied) throw new Error("copy command was rejected");
}

export function CopyButton({ text, label }: { text: string; label?: string }): JSX.Element {
  const [isCopied, setCopied] = useState(false);
  useEffect(() => {
    if (!isCopied) return undefined;
    const timer = setTimeout(() => setCopied(false), CONFIRMATION_MS);
    return () => clearTimeout(timer);
  }, [isCopied]);
  const copy = () =>
    writeToClipboard(text).then(
      () => setCopied(true),
      () => showError(new Error(t("copyFailed"))),
    );
  return (
    <button type="button" class="button small" aria-live="polite" onClick={copy}>
      <Icon name={isCopied ? "check" : "copy"} />
      {isCopied ? t("copiedToClipboard") : (label ?? t("copyToClipboard"))}
    </button>
  );
}

export function Snippet({ text, label }: { text: string; label: string }): JSX.Element {
  return (
    <figure class="snippet" aria-label={label}>
      <figcaption>
        {label}
        <CopyButton text={text} />
      </figcaption>
      <pre>{text}</pre>
    </figure>
  );
}
