// Dialogs that create users, set passwords, assign roles and grant permissions.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { changeAccess, type Role, type User } from "../../api/access.ts";
import { logIn } from "../../api/session.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { SelectField, Field } from "../../components/field.tsx";
import { user as me } from "../../session.ts";
import { t } from "../../i18n.ts";
import { actionLabel } from "./permissions.tsx";

interface DialogCallbacks {
  onDone: () => void;
  onClose: () => void;
}

export function NewUser({ onDone, onClose }: DialogCallbacks): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [isAdmin, setAdmin] = useState(false);
  const create = async () => {
    await changeAccess({ addUser: { name: name.trim(), password, isAdmin } });
    onDone();
  };
  const isReady = name.trim() !== "" && password !== "";
  return (
    <FormDialog title={t("newUser")} action={t("create")} isReady={isReady} onDone={create} onClose={onClose}>
      <Field label={t("user")} value={name} onInput={setName} isRequired isFirst />
      <Field
        label={t("password")}
        type="password"
        value={password}
        onInput={setPassword}
        autocomplete="new-password"
        isRequired
      />
      <label class="check">
        <input type="checkbox" checked={isAdmin} onChange={(event) => setAdmin(event.currentTarget.checked)} />
        {t("mayAnything")}
      </label>
    </FormDialog>
  );
}

export function Password({ user, onDone, onClose }: DialogCallbacks & { user: User }): JSX.Element {
  const [password, setPassword] = useState("");
  const change = async () => {
    await changeAccess({ setPassword: { name: user.name, password } });
    // Changing a password revokes that user's tokens, so log in again.
    if (user.name === me.value) await logIn(user.name, password);
    onDone();
  };
  return (
    <FormDialog title={user.name} action={t("save")} isReady={password !== ""} onDone={change} onClose={onClose}>
      <Field
        label={t("newPassword")}
        type="password"
        value={password}
        onInput={setPassword}
        autocomplete="new-password"
        isFirst
      />
    </FormDialog>
  );
}

export function Roles({ user, all, onDone, onClose }: DialogCallbacks & { user: User; all: Role[] }): JSX.Element {
  const [chosen, setChosen] = useState(user.roles);
  const names = [...new Set([...all.map((role) => role.name), ...user.roles])];
  const save = async () => {
    for (const role of names) {
      const [had, has] = [user.roles.includes(role), chosen.includes(role)];
      if (has && !had) await changeAccess({ bind: { role, name: user.name } });
      if (had && !has) await changeAccess({ unbind: { role, name: user.name } });
    }
    onDone();
  };
  return (
    <FormDialog title={`${t("roles")}: ${user.name}`} action={t("save")} onDone={save} onClose={onClose}>
      <RolePicker all={names} chosen={chosen} onChange={setChosen} />
    </FormDialog>
  );
}

interface RolePickerProps {
  all: string[];
  chosen: string[];
  onChange: (chosen: string[]) => void;
}

export function RolePicker({ all, chosen, onChange }: RolePickerProps): JSX.Element {
  const toggle = (role: string) =>
    onChange(chosen.includes(role) ? chosen.filter((it) => it !== role) : [...chosen, role]);
  return (
    <fieldset class="field">
      <legend>{t("roles")}</legend>
      {all.map((role) => (
        <label key={role} class="check">
          <input type="checkbox" checked={chosen.includes(role)} onChange={() => toggle(role)} />
          {role}
        </label>
      ))}
    </fieldset>
  );
}

const ACTIONS = ["r", "w", "rw", "a"] as const;

export function Grant({ role: existingRole, onDone, onClose }: DialogCallbacks & { role: string }): JSX.Element {
  const [role, setRole] = useState(existingRole);
  const [resource, setResource] = useState("");
  const [action, setAction] = useState<string>("r");
  const save = async () => {
    await changeAccess({ grant: { role: role.trim(), resource: resource.trim(), action } });
    onDone();
  };
  const isReady = role.trim() !== "" && resource.trim() !== "";
  return (
    <FormDialog
      title={existingRole === "" ? t("newRole") : `${t("grant")}: ${existingRole}`}
      action={t("save")}
      isReady={isReady}
      onDone={save}
      onClose={onClose}
    >
      {existingRole === "" && <Field label={t("role")} value={role} onInput={setRole} isRequired isFirst />}
      <Field
        label={t("resource")}
        value={resource}
        onInput={setResource}
        hint={t("resourceHint")}
        isRequired
        isFirst={existingRole !== ""}
      />
      <SelectField label={t("mayDo")} value={action} values={ACTIONS} named={actionLabel} onChange={setAction} />
    </FormDialog>
  );
}
