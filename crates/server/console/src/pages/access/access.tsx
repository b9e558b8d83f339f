// The access control page: users, roles and issuers.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, getAccess, changeAccess, type Issuer, type Permission, type User } from "../../api/access.ts";
import { useQuery, useServerEvents, useSerialActions } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { user as me } from "../../session.ts";
import { t } from "../../i18n.ts";
import { Tags } from "../config/list.tsx";
import { Grant, NewUser, Password, Roles } from "./dialogs.tsx";
import { Issuers, NewIssuer } from "./issuers.tsx";
import { PermissionLabel, UserPermissions } from "./permissions.tsx";

type OpenDialog =
  | { kind: "user" }
  | { kind: "password" | "roles" | "permissions" | "remove"; target: User }
  | { kind: "grant"; role: string }
  | { kind: "issuer" }
  | { kind: "removeIssuer"; target: Issuer };

interface SectionProps {
  access: Access;
  open: (dialog: OpenDialog) => void;
  change: (event: MouseEvent, desired: Parameters<typeof changeAccess>[0]) => void;
  isBusy: boolean;
}

function Users({ access, open, change, isBusy }: SectionProps): JSX.Element {
  const row = (it: User) => (
    <tr key={it.name} class={it.isDisabled ? "dimmed" : ""}>
      <td>
        <button type="button" class="link" onClick={() => open({ kind: "permissions", target: it })}>
          {it.name}
        </button>
        {it.isAdmin && <span class="badge info">{t("administrator")}</span>}
        {it.isDisabled && <span class="badge warn">{t("disabled")}</span>}
      </td>
      <td class="grow">
        <Tags tags={it.roles.join(",")} />
      </td>
      <td class="actions">
        <button type="button" class="quiet" onClick={() => open({ kind: "roles", target: it })}>
          {t("roles")}
        </button>
        <button type="button" class="quiet" onClick={() => open({ kind: "password", target: it })}>
          {t("password")}
        </button>
        {it.name !== me.value && (
          <>
            <button
              type="button"
              class="quiet"
              aria-disabled={isBusy}
              onClick={(event) => change(event, { setDisabled: { name: it.name, isDisabled: !it.isDisabled } })}
            >
              {t(it.isDisabled ? "enable" : "disable")}
            </button>
            <button type="button" class="quiet" onClick={() => open({ kind: "remove", target: it })}>
              {t("remove")}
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
          <th>{t("user")}</th>
          <th>{t("roles")}</th>
          <th>{t("actions")}</th>
        </tr>
      </thead>
      <tbody>{access.users.map(row)}</tbody>
    </table>
  );
}

function Permissions({ access, open, change, isBusy }: SectionProps): JSX.Element {
  const row = (role: string, { resource, action }: Permission) => (
    <li key={`${resource} ${action}`}>
      <PermissionLabel permission={{ resource, action }} />
      <button
        type="button"
        class="quiet square"
        aria-label={`${t("revoke")} ${resource} ${action}`}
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
          <th>{t("role")}</th>
          <th>{t("permissions")}</th>
          <th>{t("actions")}</th>
        </tr>
      </thead>
      <tbody>
        {access.roles.map(({ name, permissions }) => (
          <tr key={name}>
            <td>{name}</td>
            <td class="grow">
              <ul class="permissions">{permissions.map((it) => row(name, it))}</ul>
            </td>
            <td class="actions">
              <button type="button" class="quiet" onClick={() => open({ kind: "grant", role: name })}>
                {t("grant")}
              </button>
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

export function AccessPage(): JSX.Element {
  const query = useQuery(getAccess, []);
  useServerEvents(query.refetch, ({ again }) => again.includes("access"));
  const [dialog, open] = useState<OpenDialog | undefined>(undefined);
  const { isBusy, act } = useSerialActions(query);
  const change: SectionProps["change"] = (event, desired) =>
    act(event, () => changeAccess(desired).then(query.refetch));
  const parts = { open, change, isBusy };
  const callbacks = { onDone: query.refetch, onClose: () => open(undefined) };
  return (
    <section class="sheet">
      <LoadState query={query}>
        {(access) => (
          <>
            {access.mode !== "enforce" && <p class="alert warn">{t("authNotEnforced")}</p>}
            <header>
              <h1>{t("users")}</h1>
              <button type="button" class="button primary" onClick={() => open({ kind: "user" })}>
                <Icon name="plus" />
                {t("newUser")}
              </button>
            </header>
            {access.users.length === 0 ? <p class="muted">{t("noUsers")}</p> : <Users access={access} {...parts} />}
            <header>
              <h1>{t("roles")}</h1>
              <button type="button" class="button" onClick={() => open({ kind: "grant", role: "" })}>
                <Icon name="plus" />
                {t("newRole")}
              </button>
            </header>
            {access.roles.length === 0 ? (
              <p class="muted">{t("noRoles")}</p>
            ) : (
              <Permissions access={access} {...parts} />
            )}
            <header>
              <h1>{t("issuers")}</h1>
              <button type="button" class="button" onClick={() => open({ kind: "issuer" })}>
                <Icon name="plus" />
                {t("newIssuer")}
              </button>
            </header>
            {access.issuers.length === 0 ? (
              <p class="muted">{t("noIssuers")}</p>
            ) : (
              <Issuers issuers={access.issuers} onRemove={(issuer) => open({ kind: "removeIssuer", target: issuer })} />
            )}
            {dialog?.kind === "issuer" && <NewIssuer access={access} {...callbacks} />}
            {dialog?.kind === "roles" && <Roles user={dialog.target} all={access.roles} {...callbacks} />}
            {dialog?.kind === "permissions" && (
              <UserPermissions user={dialog.target} roles={access.roles} onClose={callbacks.onClose} />
            )}
          </>
        )}
      </LoadState>
      {dialog?.kind === "user" && <NewUser {...callbacks} />}
      {dialog?.kind === "password" && <Password user={dialog.target} {...callbacks} />}
      {dialog?.kind === "grant" && <Grant role={dialog.role} {...callbacks} />}
      {(dialog?.kind === "remove" || dialog?.kind === "removeIssuer") && (
        <FormDialog
          title={t("removeQuestion", { name: dialog.target.name })}
          action={t("remove")}
          isDangerous
          onDone={async () => {
            const { name } = dialog.target;
            await changeAccess(dialog.kind === "remove" ? { removeUser: { name } } : { removeIssuer: { name } });
            query.refetch();
          }}
          onClose={callbacks.onClose}
        >
          <p>{t(dialog.kind === "remove" ? "removeUserDetail" : "removeIssuerDetail")}</p>
        </FormDialog>
      )}
    </section>
  );
}
