// Dialog that shows a generated token, password or signing secret. The server cannot return it again.

import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";

import { Alert } from "../../components/alert.tsx";
import { Snippet } from "../../components/copy.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { t } from "../../i18n.ts";

interface Secret {
  title: string;
  /** Explains how to use the secret. */
  usage: string;
  secret: string;
}

function SecretDialog({ title, usage, secret, onClose }: Secret & { onClose: () => void }): JSX.Element {
  // Only the button closes the dialog, so that a stray Escape cannot lose the secret.
  return (
    <Dialog title={title} size="medium">
      <div class="body secret">
        <Alert tone="warn">{t("secretShownOnce")}</Alert>
        <Snippet label={t("secretLabel")} text={secret} />
        <p class="muted">{usage}</p>
      </div>
      <footer>
        <button type="button" class="button primary" onClick={onClose}>
          {t("secretDone")}
        </button>
      </footer>
    </Dialog>
  );
}

interface SecretFlow {
  /** Replaces the form once a secret exists. */
  secretDialog: JSX.Element | undefined;
  showSecret: (secret: Secret) => void;
  /** The form's close handler. It does not close a secret. */
  closeForm: () => void;
}

/** Lets a form dialog continue to the secret that it generated. */
export function useSecretFlow(onClose: () => void): SecretFlow {
  const [secret, setSecret] = useState<Secret | undefined>(undefined);
  // The form calls the close handler that it captured before the secret existed.
  const hasSecret = useRef(false);
  return {
    secretDialog: secret && <SecretDialog {...secret} onClose={onClose} />,
    showSecret: (generated) => {
      hasSecret.current = true;
      setSecret(generated);
    },
    closeForm: () => hasSecret.current || onClose(),
  };
}
