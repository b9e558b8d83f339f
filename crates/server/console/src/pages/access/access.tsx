// Who can log in, and what roles let them do.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, access, changeAccess, type Issuer, type Permission, type User } from "../../api/access.ts";
import { useAnswer, useNews, useTurns } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Icon } from "../../components/icon.tsx";
import { Shown } from "../../components/load_state.tsx";
import { user as me } from "../../session.ts";
import { say } from "../../i18n.ts";
import { Tags } from "../config/list.tsx";
import { Grant, NewUser, Password, Roles } from "./dialogs.tsx";
import { Issuers, NewIssuer } from "./issuers.tsx";
import { Permitted, Rights } from "./permissions.tsx";

type Opened =
  | { what: "user" }
  | { what: "password" | "roles" | "rights" | "remove"; of: User }
  | { what: "grant"; role: string }
  | { what: "issuer" }
  | { what: "removeIssuer"; of: Issuer };

interface PartProps {
  of: Access;
  open: (what: Opened) => void;
  change: (event: MouseEvent, wanted: Parameters<typeof changeAccess>[0]) => void;
  isBusy: boolean;
}

function Users({ of, open, change, isBusy }: PartProps): JSX.Element {
  const row = (it: User) => (
    <tr key={it.name} class={it.isDisabled ? "off" : ""}>
      <td>
        <button type="button" class="link" onClick={() => open({ what: "rights", of: it })}>
          {it.name}
        </button>
        {it.isAdmin && <span class="mark">{say("administrator")}</span>}
        {it.isDisabled && <span class="mark late">{say("disabled")}</span>}
      </td>
      <td class="grows">
        <Tags of={it.roles.join(",")} />
      </td>
      <td class="acts">
        <button type="button" class="quiet" onClick={() => open({ what: "roles", of: it })}>
          {say("roles")}
        </button>
        <button type="button" class="quiet" onClick={() => open({ what: "password", of: it })}>
          {say("password")}
        </button>
        {it.name !== me.value && (
          <>
            <button
              type="button"
              class="quiet"
              aria-disabled={isBusy}
              onClick={(event) => change(event, { setDisabled: { name: it.name, isDisabled: !it.isDisabled } })}
            >
              {say(it.isDisabled ? "enable" : "disable")}
            </button>
            <button type="button" class="quiet" onClick={() => open({ what: "remove", of: it })}>
              {say("remove")}
            </button>
          </>
        )}
      </td>
    </tr>
  );
  return (
    <table>
      <thead>
        <tr>
          <th>{say("user")}</th>
          <th>{say("roles")}</th>
          <th>{say("actions")}</th>
        </tr>
      </thead>
      <tbody>{of.users.map(row)}</tbody>
    </table>
  );
}

function Permissions({ of, open, change, isBusy }: PartProps): JSX.Element {
  const row = (role: string, { resource, action }: Permission) => (
    <li key={`${resource} ${action}`}>
      <Permitted of={{ resource, action }} />
      <button
        type="button"
        class="quiet square"
        aria-label={`${say("revoke")} ${resource} ${action}`}
        aria-disabled={isBusy}
        onClick={(event) => change(event, { revoke: { role, resource, action } })}
      >
        <Icon name="close" />
      </button>
    </li>
  );
  return (
    <table>
      <thead>
        <tr>
          <th>{say("role")}</th>
          <th>{say("permissions")}</th>
          <th>{say("actions")}</th>
        </tr>
      </thead>
      <tbody>
        {of.roles.map(({ name, permissions }) => (
          <tr key={name}>
            <td>{name}</td>
            <td class="grows">
              <ul class="permissions">{permissions.map((it) => row(name, it))}</ul>
            </td>
            <td class="acts">
              <button type="button" class="quiet" onClick={() => open({ what: "grant", role: name })}>
                {say("grant")}
              </button>
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function AccessPage(): JSX.Element {
  const answer = useAnswer(access, []);
  useNews(answer.again, ({ again }) => again.includes("access"));
  const [opened, open] = useState<Opened | undefined>(undefined);
  const { isBusy, act } = useTurns(answer);
  const change: PartProps["change"] = (event, wanted) => act(event, () => changeAccess(wanted).then(answer.again));
  const parts = { open, change, isBusy };
  const ends = { onDone: answer.again, onClose: () => open(undefined) };
  return (
    <section class="sheet">
      <Shown of={answer}>
        {(of) => (
          <>
            {of.mode !== "enforce" && <p class="warning">{say("rightsDoNotCount")}</p>}
            <header>
              <h1>{say("users")}</h1>
              <button type="button" class="button main" onClick={() => open({ what: "user" })}>
                <Icon name="plus" />
                {say("newUser")}
              </button>
            </header>
            {of.users.length === 0 ? <p class="soft">{say("noUsers")}</p> : <Users of={of} {...parts} />}
            <header>
              <h1>{say("roles")}</h1>
              <button type="button" class="button" onClick={() => open({ what: "grant", role: "" })}>
                <Icon name="plus" />
                {say("newRole")}
              </button>
            </header>
            {of.roles.length === 0 ? <p class="soft">{say("noRoles")}</p> : <Permissions of={of} {...parts} />}
            <header>
              <h1>{say("issuers")}</h1>
              <button type="button" class="button" onClick={() => open({ what: "issuer" })}>
                <Icon name="plus" />
                {say("newIssuer")}
              </button>
            </header>
            {of.issuers.length === 0 ? (
              <p class="soft">{say("noIssuers")}</p>
            ) : (
              <Issuers of={of.issuers} onRemove={(issuer) => open({ what: "removeIssuer", of: issuer })} />
            )}
            {opened?.what === "issuer" && <NewIssuer of={of} {...ends} />}
            {opened?.what === "roles" && <Roles of={opened.of} all={of.roles} {...ends} />}
            {opened?.what === "rights" && <Rights of={opened.of} roles={of.roles} onClose={ends.onClose} />}
          </>
        )}
      </Shown>
      {opened?.what === "user" && <NewUser {...ends} />}
      {opened?.what === "password" && <Password of={opened.of} {...ends} />}
      {opened?.what === "grant" && <Grant role={opened.role} {...ends} />}
      {(opened?.what === "remove" || opened?.what === "removeIssuer") && (
        <Asked
          title={say("removeQuestion", { name: opened.of.name })}
          action={say("remove")}
          isDangerous
          onDone={async () => {
            const { name } = opened.of;
            await changeAccess(opened.what === "remove" ? { removeUser: { name } } : { removeIssuer: { name } });
            answer.again();
          }}
          onClose={ends.onClose}
        >
          <p>{say(opened.what === "remove" ? "removeUserTells" : "removeIssuerTells")}</p>
        </Asked>
      )}
    </section>
  );
}
