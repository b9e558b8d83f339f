// Language, colours, and who is logged in.

import type { JSX, TargetedFocusEvent } from "preact";
import { useState } from "preact/hooks";

import { changePassword } from "../../api/server.ts";
import { drafts } from "../../drafts.ts";
import { Asked } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { tell } from "../../components/load_state.tsx";
import { called, isOfIssuer } from "../../display_name.ts";
import { isDark, switchTheme } from "../../preferences.ts";
import { leave, stage, user } from "../../session.ts";
import { language, say, speak } from "../../i18n.ts";
import { MyRights } from "./permissions.tsx";

export function Looks(): JSX.Element {
  const other = language.value === "zh" ? "en" : "zh";
  return (
    <>
      <button type="button" class="quiet" lang={other} onClick={() => speak(other)}>
        {say("language")}
      </button>
      <button type="button" class="quiet square" aria-label={say(isDark() ? "toLight" : "toDark")} onClick={switchTheme}>
        <Icon name={isDark() ? "sun" : "moon"} />
      </button>
    </>
  );
}

function Password({ onClose }: { onClose: () => void }): JSX.Element {
  const [first, setFirst] = useState("");
  const [again, setAgain] = useState("");
  const differ = again !== "" && first !== again;
  const change = async () => {
    await changePassword(user.value, first);
    tell(say("passwordChanged"));
  };
  const isReady = first !== "" && first === again;
  return (
    <Asked title={say("changePassword")} action={say("save")} isReady={isReady} onDone={change} onClose={onClose}>
      <Field label={say("newPassword")} type="password" value={first} onInput={setFirst} completes="new-password" isFirst />
      <Field
        label={say("repeatPassword")}
        type="password"
        value={again}
        onInput={setAgain}
        completes="new-password"
        error={differ ? say("passwordsDiffer") : undefined}
      />
    </Asked>
  );
}

export function Account(): JSX.Element {
  const [isChanging, setChanging] = useState(false);
  const [isLeaving, setLeaving] = useState(false);
  const [isAsking, setAsking] = useState(false);
  const count = Object.keys(drafts.value).length;
  return (
    <div class="account">
      <Looks />
      {stage.value !== "open" && (
        <details class="menu" onFocusOut={closeWhenLeft}>
          <summary aria-label={user.value}>
            <Icon name="person" />
            <span class="who" title={user.value}>
              {called(user.value)}
            </span>
          </summary>
          <div>
            <button type="button" class="quiet" onClick={() => setAsking(true)}>
              {say("myRights")}
            </button>
            {!isOfIssuer(user.value) && (
              <button type="button" class="quiet" onClick={() => setChanging(true)}>
                {say("changePassword")}
              </button>
            )}
            <button type="button" class="quiet" onClick={() => (count === 0 ? leave() : setLeaving(true))}>
              {say("logOut")}
            </button>
          </div>
        </details>
      )}
      {isLeaving && (
        <Asked
          title={say("logOut")}
          action={say("logOut")}
          isDangerous
          onDone={() => Promise.resolve(leave())}
          onClose={() => setLeaving(false)}
        >
          <p>{say("leavesDrafts", { n: count })}</p>
        </Asked>
      )}
      {isAsking && <MyRights name={user.value} onClose={() => setAsking(false)} />}
      {isChanging && <Password onClose={() => setChanging(false)} />}
    </div>
  );
}

function closeWhenLeft(event: TargetedFocusEvent<HTMLDetailsElement>): void {
  if (!(event.relatedTarget instanceof Node) || !event.currentTarget.contains(event.relatedTarget)) {
    event.currentTarget.open = false;
  }
}
