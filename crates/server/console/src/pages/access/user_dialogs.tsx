// Dialogs that create, disable and delete a user, reset a password and assign roles.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, ADMIN_ROLE, ANONYMOUS_ROLE, changeAccess, DNS_ROLE, type User } from "../../api/access.ts";
import { logIn } from "../../api/session.ts";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { showToast } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { MIN_PASSWORD_LENGTH, passwordError } from "../../password_policy.ts";
import { user as currentUser } from "../../session.ts";
import { useAffectedRollouts } from "./affected_rollouts.tsx";
import { type AccessDialogProps, applyChanges, ConfirmChange, nameError } from "./changes.tsx";
import { type Overlap, OverlapFields, overlapSeconds, withOverlapEnd } from "./overlap.tsx";
import { useRevocationCheck } from "./revocation.tsx";
import { useSecretFlow } from "./secret.tsx";

/** Returns the roles that can be assigned. Built-in roles apply to requests instead of users. */
export const assignableRoles = ({ roles }: Access): string[] =>
  roles.map((it) => it.name).filter((it) => ![ANONYMOUS_ROLE, DNS_ROLE, ADMIN_ROLE].includes(it));

const RESERVED_USERS = [ANONYMOUS_ROLE, DNS_ROLE, "operator", "cluster-secret"];

/** `null` makes the server generate the password. */
type NewPassword = string | null;

const isAcceptable = (password: NewPassword, username: string): boolean =>
  password === null || passwordError(password, username) === undefined;

interface PasswordFieldsProps {
  username: string;
  password: NewPassword;
  onChange: (password: NewPassword) => void;
}

function PasswordFields({ username, password, onChange }: PasswordFieldsProps): JSX.Element {
  return (
    <>
      {password !== null && (
        <Field
          label={t("password")}
          type="password"
          value={password}
          onInput={onChange}
          hint={t("passwordRule", { n: MIN_PASSWORD_LENGTH })}
          error={password === "" ? undefined : passwordError(password, username)}
          autocomplete="new-password"
          isRequired
        />
      )}
      {username !== currentUser.value && (
        <Checkbox
          label={t("generatePassword")}
          isChecked={password === null}
          onChange={(isGenerated) => onChange(isGenerated ? null : "")}
        />
      )}
    </>
  );
}

export function CreateUserDialog({ access, onChange, onClose }: AccessDialogProps): JSX.Element {
  const [typedName, setTypedName] = useState("");
  const [password, setPassword] = useState<NewPassword>("");
  const [isAdmin, setAdmin] = useState(false);
  const { secretDialog, showSecret, closeForm } = useSecretFlow(onClose);
  const name = typedName.trim();
  const exists = access.users.some((it) => it.name === name);
  const error = exists ? t("userExists", { name }) : nameError(name, RESERVED_USERS);
  const create = async () => {
    const { secret } = await changeAccess({ addUser: { name, password, isAdmin } });
    if (secret !== null)
      showSecret({ title: t("generatedPasswordTitle", { name }), usage: t("secretUsage", { name }), secret });
    showToast(t("userCreated", { name }));
    onChange();
  };
  return (
    secretDialog ?? (
      <FormDialog
        title={t("createUser")}
        action={t("create")}
        missing={[name === "" && t("accountName"), password === "" && t("password")]}
        isReady={error === undefined && isAcceptable(password, name)}
        onDone={create}
        onClose={closeForm}
      >
        <Field label={t("accountName")} value={typedName} onInput={setTypedName} error={error} isRequired isFirst />
        <PasswordFields username={name} password={password} onChange={setPassword} />
        <Checkbox label={t("administratorDetail")} isChecked={isAdmin} onChange={setAdmin} />
      </FormDialog>
    )
  );
}

export function ResetPasswordDialog({
  user: { name },
  onChange,
  onClose,
}: AccessDialogProps & { user: User }): JSX.Element {
  const [password, setPassword] = useState<NewPassword>("");
  const { secretDialog, showSecret, closeForm } = useSecretFlow(onClose);
  const [overlap, setOverlap] = useState<Overlap | undefined>(undefined);
  const { confirm, questionDialog } = useRevocationCheck("password", name);
  const reset = async () => {
    if (overlap === undefined) return;
    const { secret } = await changeAccess({ setPassword: { name, password, overlapSeconds: overlapSeconds(overlap) } });
    // The user's sessions, including this one, end with the old password.
    if (name === currentUser.value && password !== null) await logIn(name, password);
    if (secret !== null)
      showSecret({ title: t("generatedPasswordTitle", { name }), usage: t("secretUsage", { name }), secret });
    showToast(withOverlapEnd(t("passwordReset", { name }), overlap));
    onChange();
  };
  return (
    secretDialog ?? (
      <>
        <FormDialog
          title={t("resetPasswordTitle", { name })}
          action={t("resetPassword")}
          isDangerous
          missing={[password === "" && t("password"), overlap === undefined && t("overlapLegend")]}
          isReady={isAcceptable(password, name)}
          confirm={overlap === "none" ? confirm : undefined}
          onDone={reset}
          onClose={closeForm}
        >
          <PasswordFields username={name} password={password} onChange={setPassword} />
          <OverlapFields overlap={overlap} onChange={setOverlap} />
        </FormDialog>
        {questionDialog}
      </>
    )
  );
}

export function DisableUserDialog({ user: { name }, ...props }: AccessDialogProps & { user: User }): JSX.Element {
  const { confirm, questionDialog } = useRevocationCheck("disable", name);
  return (
    <>
      <ConfirmChange
        title={t("disableUserTitle", { name })}
        action={t("disableUserAction")}
        change={{ setDisabled: { name, isDisabled: true } }}
        message={t("userDisabledNotice", { name })}
        confirm={confirm}
        {...props}
      >
        <p>{t("disableUserDetail")}</p>
      </ConfirmChange>
      {questionDialog}
    </>
  );
}

export function DeleteUserDialog({ user: { name }, ...props }: AccessDialogProps & { user: User }): JSX.Element {
  const { confirm, questionDialog } = useRevocationCheck("delete", name);
  return (
    <>
      <ConfirmChange
        title={t("deleteUserTitle", { name })}
        action={t("deleteUser")}
        change={{ removeUser: { name } }}
        message={t("userDeleted", { name })}
        confirm={confirm}
        {...props}
      >
        <p>{t("deleteUserDetail")}</p>
      </ConfirmChange>
      {questionDialog}
    </>
  );
}

export function EditRolesDialog({ user, access, onChange, onClose }: AccessDialogProps & { user: User }): JSX.Element {
  const { name } = user;
  const [selected, setSelected] = useState(user.roles);
  const all = [...new Set([...assignableRoles(access), ...user.roles])];
  const removed = user.roles.filter((role) => !selected.includes(role));
  const withdrawals = removed.map((role) => ({ unbind: { role, name } }));
  const addsRoles = selected.some((role) => !user.roles.includes(role));
  const affected = useAffectedRollouts(withdrawals, addsRoles);
  const save = () => {
    // Binding a role twice fails, so skip those that an earlier attempt or another administrator has bound.
    const current = access.users.find((it) => it.name === name)?.roles ?? [];
    const added = selected.filter((role) => !user.roles.includes(role) && !current.includes(role));
    const changes = [...added.map((role) => ({ bind: { role, name } })), ...withdrawals];
    return applyChanges(changes, t("rolesSaved", { name }), onChange);
  };
  return (
    <FormDialog
      title={t("editRolesTitle", { name })}
      action={t("save")}
      isReady={!affected.isLoading}
      onDone={save}
      onClose={onClose}
    >
      <CheckboxGroup
        label={t("roles")}
        values={all}
        selected={selected}
        hint={all.length === 0 ? t("createRoleFirst") : undefined}
        onChange={setSelected}
      />
      {affected.notice}
    </FormDialog>
  );
}
