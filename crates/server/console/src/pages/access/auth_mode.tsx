// The cluster's auth mode, and the dialogs that guard a change of mode.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import {
  type Access,
  AUTH_MODES,
  type AuthMode,
  changeAccess,
  type DenialList,
  listDenials,
} from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Card } from "../../components/page.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { displayName } from "../../display_name.ts";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { formatList, t } from "../../i18n.ts";
import type { AccessProps } from "./changes.tsx";
import { Denials } from "./denials.tsx";

const POLL_INTERVAL_MS = 10_000;
/** The period in which the server treats a denial as a reason not to enforce. */
const RECENT_MS = 24 * 60 * 60 * 1000;
const MAX_LISTED_CALLERS = 10;

const modeName = (mode: AuthMode): { mode: string } => ({ mode: t(`authMode_${mode}`) });

async function switchMode(mode: AuthMode, anyway: boolean): Promise<void> {
  await changeAccess({ mode: { mode, anyway } });
  // The mode determines whether the console requires a login, which it checks at startup.
  location.reload();
}

/** Returns the reasons why enforcing could lock clients out. The server makes the same checks. */
function enforcementRisks({ mode }: Access, { denials, unreachableNodes }: DenialList): string[] {
  const recent = denials.filter((it) => Date.now() - it.lastMs < RECENT_MS);
  const callers = [...new Set(recent.map((it) => displayName(it.user) || `${t("anonymousCaller")} (${it.address})`))];
  const names = callers.length > MAX_LISTED_CALLERS ? [...callers.slice(0, MAX_LISTED_CALLERS), "…"] : callers;
  return [
    mode !== "observe" && t("authModeNotObserved"),
    unreachableNodes > 0 && t("resultsIncomplete", { n: unreachableNodes }),
    recent.length > 0 && t("authModeRecentDenials", { names: formatList(names) }),
  ].filter((it) => it !== false);
}

function EnforceDialog({ access, onClose }: { access: Access; onClose: () => void }): JSX.Element {
  const denials = useQuery(listDenials, []);
  const [isAcknowledged, setAcknowledged] = useState(false);
  // With `anyway`, the server does not check that an administrator exists.
  const hasAdmin = access.users.some((it) => it.isAdmin && !it.isDisabled && it.hasPassword);
  const risks = denials.data && enforcementRisks(access, denials.data);
  const enforce = () => switchMode("enforce", isAcknowledged).finally(denials.refetch);
  return (
    <FormDialog
      title={t("authModeSwitchTitle", modeName("enforce"))}
      action={t("authModeSwitch", modeName("enforce"))}
      isDangerous={risks?.length !== 0}
      isReady={hasAdmin && (risks?.length === 0 || isAcknowledged)}
      onDone={enforce}
      onClose={onClose}
    >
      <p>{t("authModeLoginRequired")}</p>
      {!hasAdmin && <Alert tone="bad">{t("authModeNoAdmin")}</Alert>}
      <LoadState query={denials}>
        {() =>
          risks?.map((risk) => (
            <Alert key={risk} tone="warn">
              {risk}
            </Alert>
          ))
        }
      </LoadState>
      {hasAdmin && risks !== undefined && risks.length > 0 && (
        <Checkbox label={t("authModeAnyway")} isChecked={isAcknowledged} onChange={setAcknowledged} />
      )}
    </FormDialog>
  );
}

interface RelaxDialogProps {
  mode: Exclude<AuthMode, "enforce">;
  isEnforced: boolean;
  onClose: () => void;
}

/** Switches to a mode without enforcement. Ending enforcement requires typing the mode. */
function RelaxDialog({ mode, isEnforced, onClose }: RelaxDialogProps): JSX.Element {
  const [typed, setTyped] = useState("");
  return (
    <FormDialog
      title={t("authModeSwitchTitle", modeName(mode))}
      action={t("authModeSwitch", modeName(mode))}
      isDangerous={isEnforced}
      isReady={!isEnforced || typed.trim().toLowerCase() === mode}
      onDone={() => switchMode(mode, false)}
      onClose={onClose}
    >
      {isEnforced ? (
        <>
          <Alert tone="bad">{t("authModeOpenWarning")}</Alert>
          <p>{t("authModeLocalWarning")}</p>
          <Field label={t("authModeConfirm", { mode })} value={typed} onInput={setTyped} isFirst />
        </>
      ) : (
        <p>{t(`authModeDetail_${mode}`)}</p>
      )}
    </FormDialog>
  );
}

export function AuthModeTab({ access, onChange }: AccessProps): JSX.Element {
  const denials = useQuery(listDenials, []);
  usePolling(POLL_INTERVAL_MS, denials);
  const [target, setTarget] = useState<AuthMode | undefined>(undefined);
  const isEnforced = access.mode === "enforce";
  const close = () => setTarget(undefined);
  const renderMode = (mode: AuthMode) => (
    <li key={mode} aria-current={mode === access.mode}>
      <span class="row-name">{t(`authMode_${mode}`)}</span>
      <p class="muted">{t(`authModeDetail_${mode}`)}</p>
      {mode === access.mode ? (
        <Badge tone={isEnforced ? "good" : "warn"}>{t("authModeCurrent")}</Badge>
      ) : (
        <WriteButton
          label={t("authModeSwitch", modeName(mode))}
          variant={isEnforced ? "danger-outline" : "small"}
          onClick={() => setTarget(mode)}
        />
      )}
    </li>
  );
  return (
    <>
      <Card title={t("authMode")} description={t("authModeIntro")}>
        <ul class="auth-modes">{AUTH_MODES.map(renderMode)}</ul>
      </Card>
      <Denials query={denials} access={access} onChange={onChange} />
      {target === "enforce" && <EnforceDialog access={access} onClose={close} />}
      {target !== undefined && target !== "enforce" && (
        <RelaxDialog mode={target} isEnforced={isEnforced} onClose={close} />
      )}
    </>
  );
}
