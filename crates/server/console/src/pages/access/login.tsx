// Password and OIDC login. Shown as a page at first, and as a dialog when a session expires.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import { beginOidcLogin, listLoginIssuers, completeOidcLogin } from "../../api/issuers.ts";
import { isLogoutIncomplete, logIn } from "../../api/session.ts";
import { useQuery } from "../../hooks/query.ts";
import { Alert } from "../../components/alert.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { Logo } from "../../components/logo.tsx";
import { isExternalUser } from "../../display_name.ts";
import { takeCallback } from "../../oidc_callback.ts";
import { user } from "../../session.ts";
import { t } from "../../i18n.ts";
import { DisplaySettings } from "./account.tsx";

function Issuers({ isBusy, onSelect }: { isBusy: boolean; onSelect: (issuer: string) => void }): JSX.Element | null {
  // Password login must work even if the issuer list fails to load.
  const all = useQuery(() => listLoginIssuers().catch(() => []), []).data ?? [];
  if (all.length === 0) return null;
  return (
    <div class="issuers">
      <span class="muted">{t("orPassword")}</span>
      {all.map((name) => (
        <button key={name} type="button" class="button" disabled={isBusy} onClick={() => onSelect(name)}>
          {t("logInAt", { name })}
        </button>
      ))}
    </div>
  );
}

function Form({ name: initialName }: { name: string }): JSX.Element {
  const [name, setName] = useState(initialName);
  const [password, setPassword] = useState("");
  const [error, setError] = useState("");
  const [callback] = useState(takeCallback);
  const [isBusy, setBusy] = useState(callback !== undefined);
  const isExpired = user.value !== "";
  const run = (login: Promise<void>) => {
    setBusy(true);
    setError("");
    login.catch((cause: unknown) => {
      setError(errorMessage(cause));
      setBusy(false);
    });
  };
  useEffect(() => {
    if (callback === undefined) return;
    const { kept, state, error: cause } = callback;
    // Check `state` before showing the provider's error, because a forged link can contain any text.
    if (kept?.state !== state) run(Promise.reject(new Error(t("loginFromOtherTab"))));
    else if (cause !== "") run(Promise.reject(new Error(t("errorOidcDenied", { reason: cause }))));
    else run(completeOidcLogin(kept, callback));
  }, []);
  // Enable the form again if the browser restores the page from its back/forward cache.
  useEffect(() => {
    const show = (event: PageTransitionEvent) => {
      if (event.persisted) setBusy(false);
    };
    addEventListener("pageshow", show);
    return () => removeEventListener("pageshow", show);
  }, []);
  const submit = (event: Event) => {
    event.preventDefault();
    run(logIn(name, password));
  };
  return (
    <form onSubmit={submit}>
      <div class="body">
        {isExpired && <p>{t("sessionEnded")}</p>}
        {isLogoutIncomplete.value && <Alert tone="warn">{t("logoutIncomplete")}</Alert>}
        <Field
          label={t("loginUsername")}
          value={name}
          onInput={setName}
          autocomplete="username"
          isRequired
          isFirst={initialName === ""}
        />
        <Field
          label={t("password")}
          type="password"
          value={password}
          onInput={setPassword}
          autocomplete="current-password"
          isRequired
          isFirst={initialName !== ""}
        />
        {error !== "" && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
      </div>
      <footer>
        <button type="submit" class="button primary" disabled={isBusy}>
          {t(isBusy && callback !== undefined ? "loggingIn" : "logIn")}
        </button>
      </footer>
      <Issuers isBusy={isBusy} onSelect={(issuer) => run(beginOidcLogin(issuer))} />
    </form>
  );
}

export function Login(): JSX.Element {
  if (user.value !== "") {
    return (
      <Dialog title={t("logIn")}>
        <Form name={isExternalUser(user.value) ? "" : user.value} />
      </Dialog>
    );
  }
  return (
    <main class="login">
      <h1>
        <Logo />
        Quorate
      </h1>
      <Form name="" />
      <div class="login-settings">
        <DisplaySettings />
      </div>
    </main>
  );
}
