// Shows a document with its credentials hidden until the user reveals them.

import type { ComponentChildren, JSX } from "preact";
import { useMemo, useState } from "preact/hooks";

import { Alert } from "../../components/alert.tsx";
import { Icon } from "../../components/icon.tsx";
import { t } from "../../i18n.ts";
import { hasCredentials, hideCredentials } from "./credentials.ts";

interface RevealableProps<T> {
  value: T;
  children: (shown: T) => ComponentChildren;
}

export function Revealable<T>({ value, children }: RevealableProps<T>): JSX.Element {
  const [isRevealed, setRevealed] = useState(false);
  const hidden = useMemo(() => (hasCredentials(value) ? (hideCredentials(value) as T) : undefined), [value]);
  const toggle = (
    <button type="button" class="button small" onClick={() => setRevealed(!isRevealed)}>
      <Icon name="eye" />
      {t(isRevealed ? "aiHide" : "reveal")}
    </button>
  );
  return (
    <>
      {hidden !== undefined && (
        <Alert tone="neutral" actions={toggle}>
          {t(isRevealed ? "aiCredentialsShown" : "aiCredentialsHidden")}
        </Alert>
      )}
      {children(isRevealed ? value : (hidden ?? value))}
    </>
  );
}
