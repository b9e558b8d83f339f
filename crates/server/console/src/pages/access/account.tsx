// The account menu, and the language and theme switches.

import type { JSX, TargetedFocusEvent } from "preact";
import { useState } from "preact/hooks";

import { errorMessage } from "../../api/client.ts";
import { changePassword, logOut } from "../../api/session.ts";
import { drafts } from "../../drafts.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { showError, showToast } from "../../components/toast.tsx";
import { displayName, isExternalUser } from "../../display_name.ts";
import { isDark, switchTheme } from "../../preferences.ts";
import { stage, user } from "../../session.ts";
import { language, t, setLanguage } from "../../i18n.ts";
import { passwordError } from "../../password_policy.ts";
import { me } from "../../permissions.ts";
import { confirmLeaving } from "../../unsaved_edits.ts";
import { type Overlap, OverlapFields, overlapSeconds, withOverlapEnd } from "./overlap.tsx";
import { MyPermissions } from "./permissions.tsx";
import { useRevocationCheck } from "./revocation.tsx";

export function DisplaySettings(): JSX.Element {
  const other = language.value === "zh" ? "en" : "zh";
  return (
    <>
      <button type="button" class="quiet" lang={other} onClick={() => void setLanguage(other).catch(showError)}>
        {t("language")}
      </button>
      <button type="button" class="quiet square" aria-label={t(isDark() ? "toLight" : "toDark")} onClick={switchTheme}>
        <Icon name={isDark() ? "sun" : "moon"} />
      </button>
    </>
  );
}

function Password({ onClose }: { onClose: () => void }): JSX.Element {
  const [first, setFirst] = useState("");
  const [confirmation, setConfirmation] = useState("");
  const differ = confirmation !== "" && first !== confirmation;
  // Only an administrator may set an overlap and count clients.
  const isAdmin = me.value?.isAdmin === true;
  const [overlap, setOverlap] = useState<Overlap | undefined>(undefined);
  const { confirm, questionDialog } = useRevocationCheck("password", user.value);
  const change = async () => {
    await changePassword(user.value, first, overlapSeconds(overlap ?? "none"));
    showToast(withOverlapEnd(t("passwordChanged"), overlap ?? "none"));
  };
  const error = passwordError(first, user.value);
  return (
    <>
      <FormDialog
        title={t("changePassword")}
        action={t("save")}
        missing={[
          first === "" && t("newPassword"),
          confirmation === "" && t("repeatPassword"),
          isAdmin && overlap === undefined && t("overlapLegend"),
        ]}
        isReady={error === undefined && !differ}
        confirm={overlap === "none" ? confirm : undefined}
        onDone={change}
        onClose={onClose}
      >
        <Field
          label={t("newPassword")}
          type="password"
          value={first}
          onInput={setFirst}
          autocomplete="new-password"
          error={first === "" ? undefined : error}
          isFirst
        />
        <Field
          label={t("repeatPassword")}
          type="password"
          value={confirmation}
          onInput={setConfirmation}
          autocomplete="new-password"
          error={differ ? t("passwordsDiffer") : undefined}
        />
        {isAdmin && <OverlapFields overlap={overlap} onChange={setOverlap} />}
      </FormDialog>
      {questionDialog}
    </>
  );
}

function logOutNow(): void {
  logOut().catch((cause: unknown) => showError(new Error(t("logoutFailed", { reason: errorMessage(cause) }))));
}

export function Account(): JSX.Element {
  const [isChanging, setChanging] = useState(false);
  const [isLeaving, setLeaving] = useState(false);
  const [isShowingPermissions, setShowingPermissions] = useState(false);
  const count = Object.keys(drafts.value).length;
  return (
    <div class="account">
      <DisplaySettings />
      {stage.value !== "open" && (
        <details class="menu" onFocusOut={closeWhenLeft}>
          <summary aria-label={user.value}>
            <Icon name="person" />
            <span class="account-name" title={user.value}>
              {displayName(user.value)}
            </span>
          </summary>
          <div>
            <button type="button" class="quiet" onClick={() => setShowingPermissions(true)}>
              {t("myPermissions")}
            </button>
            {/* The session of an LDAP user has the typed name, which looks like that of a local user. */}
            {!isExternalUser(me.value?.user || user.value) && (
              <button type="button" class="quiet" onClick={() => setChanging(true)}>
                {t("changePassword")}
              </button>
            )}
            <button
              type="button"
              class="quiet"
              onClick={() => (count === 0 ? confirmLeaving(logOutNow) : setLeaving(true))}
            >
              {t("logOut")}
            </button>
          </div>
        </details>
      )}
      {isLeaving && (
        <FormDialog
          title={t("logOut")}
          action={t("logOut")}
          isDangerous
          onDone={logOut}
          onClose={() => setLeaving(false)}
        >
          <p>{t("leavesDrafts", { n: count })}</p>
        </FormDialog>
      )}
      {isShowingPermissions && <MyPermissions name={user.value} onClose={() => setShowingPermissions(false)} />}
      {isChanging && <Password onClose={() => setChanging(false)} />}
    </div>
  );
}

function closeWhenLeft(event: TargetedFocusEvent<HTMLDetailsElement>): void {
  if (!(event.relatedTarget instanceof Node) || !event.currentTarget.contains(event.relatedTarget)) {
    event.currentTarget.open = false;
  }
}
