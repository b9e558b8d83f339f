// The dialogs by which users are made and given roles, and roles are given permissions.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { changeAccess, type Role, type User } from "../../api/access.ts";
import { logIn } from "../../api/server.ts";
import { Asked } from "../../components/dialog.tsx";
import { Choice, Field } from "../../components/field.tsx";
import { user as me } from "../../session.ts";
import { say } from "../../i18n.ts";
import { actionNamed } from "./permissions.tsx";

interface Ends {
  onDone: () => void;
  onClose: () => void;
}

export function NewUser({ onDone, onClose }: Ends): JSX.Element {
  const [name, setName] = useState("");
  const [password, setPassword] = useState("");
  const [isAdmin, setAdmin] = useState(false);
  const create = async () => {
    await changeAccess({ addUser: { name: name.trim(), password, isAdmin } });
    onDone();
  };
  const isReady = name.trim() !== "" && password !== "";
  return (
    <Asked title={say("newUser")} action={say("create")} isReady={isReady} onDone={create} onClose={onClose}>
      <Field label={say("user")} value={name} onInput={setName} isRequired isFirst />
      <Field
        label={say("password")}
        type="password"
        value={password}
        onInput={setPassword}
        completes="new-password"
        isRequired
      />
      <label class="check">
        <input type="checkbox" checked={isAdmin} onChange={(event) => setAdmin(event.currentTarget.checked)} />
        {say("mayAnything")}
      </label>
    </Asked>
  );
}

export function Password({ of, onDone, onClose }: Ends & { of: User }): JSX.Element {
  const [password, setPassword] = useState("");
  const change = async () => {
    await changeAccess({ setPassword: { name: of.name, password } });
    // With the old password the tokens made with it end.
    if (of.name === me.value) await logIn(of.name, password);
    onDone();
  };
  return (
    <Asked title={of.name} action={say("save")} isReady={password !== ""} onDone={change} onClose={onClose}>
      <Field
        label={say("newPassword")}
        type="password"
        value={password}
        onInput={setPassword}
        completes="new-password"
        isFirst
      />
    </Asked>
  );
}

export function Roles({ of, all, onDone, onClose }: Ends & { of: User; all: Role[] }): JSX.Element {
  const [chosen, setChosen] = useState(of.roles);
  const names = [...new Set([...all.map((role) => role.name), ...of.roles])];
  const save = async () => {
    for (const role of names) {
      const [had, has] = [of.roles.includes(role), chosen.includes(role)];
      if (has && !had) await changeAccess({ bind: { role, name: of.name } });
      if (had && !has) await changeAccess({ unbind: { role, name: of.name } });
    }
    onDone();
  };
  return (
    <Asked title={`${say("roles")}: ${of.name}`} action={say("save")} onDone={save} onClose={onClose}>
      <ChosenRoles all={names} chosen={chosen} onChange={setChosen} />
    </Asked>
  );
}

interface ChosenRolesProps {
  all: string[];
  chosen: string[];
  onChange: (chosen: string[]) => void;
}

export function ChosenRoles({ all, chosen, onChange }: ChosenRolesProps): JSX.Element {
  const toggle = (role: string) =>
    onChange(chosen.includes(role) ? chosen.filter((it) => it !== role) : [...chosen, role]);
  return (
    <fieldset class="field">
      <legend>{say("roles")}</legend>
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

export function Grant({ role: known, onDone, onClose }: Ends & { role: string }): JSX.Element {
  const [role, setRole] = useState(known);
  const [resource, setResource] = useState("");
  const [action, setAction] = useState<string>("r");
  const save = async () => {
    await changeAccess({ grant: { role: role.trim(), resource: resource.trim(), action } });
    onDone();
  };
  const isReady = role.trim() !== "" && resource.trim() !== "";
  return (
    <Asked
      title={known === "" ? say("newRole") : `${say("grant")}: ${known}`}
      action={say("save")}
      isReady={isReady}
      onDone={save}
      onClose={onClose}
    >
      {known === "" && <Field label={say("role")} value={role} onInput={setRole} isRequired isFirst />}
      <Field
        label={say("resource")}
        value={resource}
        onInput={setResource}
        hint={say("resourceHint")}
        isRequired
        isFirst={known !== ""}
      />
      <Choice label={say("mayDo")} value={action} values={ACTIONS} named={actionNamed} onChange={setAction} />
    </Asked>
  );
}
