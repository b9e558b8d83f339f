// Password and OIDC login. Shown as a page at first, and as a dialog when a session expires.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { ApiError, errorMessage } from "../../api/client.ts";
import { beginOidcLogin, listLoginIssuers, completeOidcLogin } from "../../api/issuers.ts";
import { logIn } from "../../api/server.ts";
import { useQuery } from "../../hooks/query.ts";
import { Dialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { isExternalUser } from "../../display_name.ts";
import { takeCallback } from "../../oidc_callback.ts";
import { user } from "../../session.ts";
import { t } from "../../i18n.ts";
import { DisplaySettings } from "./account.tsx";

function Issuers({ isBusy, onGo }: { isBusy: boolean; onGo: (issuer: string) => void }): JSX.Element | null {
  // Password login must work even if the issuer list fails to load.
  const all = useQuery(() => listLoginIssuers().catch(() => []), []).data ?? [];
  if (all.length === 0) return null;
  return (
    <div class="issuers">
      <span class="soft">{t("orPassword")}</span>
      {all.map((name) => (
        <button key={name} type="button" class="button" disabled={isBusy} onClick={() => onGo(name)}>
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
  const act = (what: Promise<void>) => {
    setBusy(true);
    setError("");
    what.catch((cause: unknown) => {
      setError(errorMessage(cause));
      setBusy(false);
    });
  };
  useEffect(() => {
    if (callback === undefined) return;
    const { kept, state, error: cause } = callback;
    const expectedState = (kept as { state?: string } | undefined)?.state;
    // Check `state` before showing the provider's error, because a forged link can contain any text.
    if (expectedState !== state) act(Promise.reject(new Error(t("begunElsewhere"))));
    else if (cause !== "") act(Promise.reject(new Error(t("loginDenied", { why: cause }))));
    else act(completeOidcLogin(callback));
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
    const wrong = (cause: unknown) => {
      throw cause instanceof ApiError && cause.status === 403 ? new Error(t("wrongLogin")) : cause;
    };
    act(logIn(name, password).catch(wrong));
  };
  return (
    <form onSubmit={submit}>
      <div class="body">
        {isExpired && <p>{t("loginEnded")}</p>}
        <Field
          label={t("user")}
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
        <button type="submit" class="button main" disabled={isBusy}>
          {t(isBusy && callback !== undefined ? "loggingIn" : "logIn")}
        </button>
      </footer>
      <Issuers isBusy={isBusy} onGo={(issuer) => act(beginOidcLogin(issuer))} />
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
      <h1>Quorate</h1>
      <Form name="" />
      <div class="looks">
        <DisplaySettings />
      </div>
    </main>
  );
}
