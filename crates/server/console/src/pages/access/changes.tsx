// Applies access control changes and reports their results. Shared by the tabs and dialogs of the access pages.

import type { ComponentChildren, JSX } from "preact";

import { type Access, type AccessChange, changeAccess } from "../../api/access.ts";
import { translateWarning } from "../../api/diagnostics.ts";
import type { Exact } from "../../api/exact.ts";
import { FormDialog, type FormDialogProps } from "../../components/dialog.tsx";
import { showToast, showWarning } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { useAffectedRollouts } from "./affected_rollouts.tsx";

export interface AccessProps {
  access: Access;
  /** Refetches `access`. */
  onChange: () => void;
}

export interface AccessDialogProps extends AccessProps {
  onClose: () => void;
}

const MAX_NAME_LENGTH = 64;

/** Returns why the server would reject the name of a user, a role or an identity provider. */
export function nameError(name: string, reserved: string[] = []): string | undefined {
  if (reserved.includes(name)) return t("reservedName", { name });
  return /[\s\p{Cc}]/u.test(name) || Array.from(name).length > MAX_NAME_LENGTH ? t("invalidAccessName") : undefined;
}

/** Applies the changes in order, and shows `message` with the server's warnings. Stops at the first failure. */
export async function applyChanges<Changes extends AccessChange[]>(
  changes: Exact<Changes, AccessChange[]>,
  message: string,
  onChange: () => void,
): Promise<void> {
  const warnings: string[] = [];
  try {
    for (const change of changes) warnings.push(...((await changeAccess(change)).warnings ?? []));
  } finally {
    // Earlier changes stay applied if a later one fails.
    onChange();
  }
  if (warnings.length === 0) showToast(message);
  else showWarning([message, ...new Set(warnings.map(translateWarning))].join(" "));
}

interface ConfirmChangeProps extends Omit<AccessDialogProps, "access"> {
  title: string;
  action: string;
  change: AccessChange;
  /** Shown after the change succeeds. */
  message: string;
  confirm?: FormDialogProps["confirm"];
  children: ComponentChildren;
}

/** Revoking a token or removing an identity provider stops no rollout. */
const isWithdrawal = (change: AccessChange): boolean =>
  ["removeUser", "setDisabled", "unbind", "revoke"].some((kind) => Object.hasOwn(Object(change), kind));

/** Confirms a change that removes access. The children describe its consequences. */
export function ConfirmChange({ change, message, onChange, children, ...dialog }: ConfirmChangeProps): JSX.Element {
  const affected = useAffectedRollouts(isWithdrawal(change) ? [change] : []);
  const apply = () => applyChanges([change], message, onChange);
  return (
    <FormDialog {...dialog} isDangerous isReady={!affected.isLoading} onDone={apply}>
      {children}
      {affected.notice}
    </FormDialog>
  );
}
