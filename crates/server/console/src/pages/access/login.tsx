// Logging in: alone at first, in front of the page when a login has ended. By a password, or at an issuer.

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

import { Trouble, textOf } from "../../api/client.ts";
import { goTo, issuers, logInReturned } from "../../api/issuers.ts";
import { logIn } from "../../api/server.ts";
import { useAnswer } from "../../hooks/query.ts";
import { Dialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { isOfIssuer } from "../../display_name.ts";
import { takeReturned } from "../../oidc_callback.ts";
import { user } from "../../session.ts";
import { say } from "../../i18n.ts";
import { Looks } from "./account.tsx";

function Issuers({ isBusy, onGo }: { isBusy: boolean; onGo: (issuer: string) => void }): JSX.Element | null {
  // Where they cannot be had, a password still does.
  const all = useAnswer(() => issuers().catch(() => []), []).data ?? [];
  if (all.length === 0) return null;
  return (
    <div class="issuers">
      <span class="soft">{say("orPassword")}</span>
      {all.map((name) => (
        <button key={name} type="button" class="button" disabled={isBusy} onClick={() => onGo(name)}>
          {say("logInAt", { name })}
        </button>
      ))}
    </div>
  );
}

function Form({ name: known }: { name: string }): JSX.Element {
  const [name, setName] = useState(known);
  const [password, setPassword] = useState("");
  const [error, setError] = useState("");
  const [returned] = useState(takeReturned);
  const [isBusy, setBusy] = useState(returned !== undefined);
  const isEnded = user.value !== "";
  const act = (what: Promise<void>) => {
    setBusy(true);
    setError("");
    what.catch((why: unknown) => {
      setError(textOf(why));
      setBusy(false);
    });
  };
  useEffect(() => {
    if (returned === undefined) return;
    const { kept, state, error: why } = returned;
    const begun = (kept as { state?: string } | undefined)?.state;
    // Anybody can make a link that says anything.
    if (begun !== state) act(Promise.reject(new Error(say("begunElsewhere"))));
    else if (why !== "") act(Promise.reject(new Error(say("notLetIn", { why }))));
    else act(logInReturned(returned));
  }, []);
  // Whoever goes back from the issuer finds the page as it was left.
  useEffect(() => {
    const show = (event: PageTransitionEvent) => {
      if (event.persisted) setBusy(false);
    };
    addEventListener("pageshow", show);
    return () => removeEventListener("pageshow", show);
  }, []);
  const submit = (event: Event) => {
    event.preventDefault();
    const wrong = (why: unknown) => {
      throw why instanceof Trouble && why.status === 403 ? new Error(say("wrongLogin")) : why;
    };
    act(logIn(name, password).catch(wrong));
  };
  return (
    <form onSubmit={submit}>
      <div class="body">
        {isEnded && <p>{say("loginEnded")}</p>}
        <Field label={say("user")} value={name} onInput={setName} completes="username" isRequired isFirst={known === ""} />
        <Field
          label={say("password")}
          type="password"
          value={password}
          onInput={setPassword}
          completes="current-password"
          isRequired
          isFirst={known !== ""}
        />
        {error !== "" && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
      </div>
      <footer>
        <button type="submit" class="button main" disabled={isBusy}>
          {say(isBusy && returned !== undefined ? "loggingIn" : "logIn")}
        </button>
      </footer>
      <Issuers isBusy={isBusy} onGo={(issuer) => act(goTo(issuer))} />
    </form>
  );
}

export function Login(): JSX.Element {
  if (user.value !== "") {
    return (
      <Dialog title={say("logIn")}>
        <Form name={isOfIssuer(user.value) ? "" : user.value} />
      </Dialog>
    );
  }
  return (
    <main class="login">
      <h1>Quorate</h1>
      <Form name="" />
      <div class="looks">
        <Looks />
      </div>
    </main>
  );
}
