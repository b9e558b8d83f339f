// The table of local users.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { User } from "../../api/access.ts";
import { Badge, Status } from "../../components/badge.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { showError } from "../../components/toast.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { formatNumber, t } from "../../i18n.ts";
import { href } from "../../router.ts";
import { user as currentUser } from "../../session.ts";
import { type AccessDialogProps, type AccessProps, applyChanges } from "./changes.tsx";
import { RoleTags, UserPermissions } from "./permissions.tsx";
import { DeleteUserDialog, DisableUserDialog, EditRolesDialog, ResetPasswordDialog } from "./user_dialogs.tsx";

interface OpenDialog {
  kind: "permissions" | "roles" | "password" | "disable" | "delete";
  user: User;
}

function UserDialog({ kind, user, ...props }: OpenDialog & AccessDialogProps): JSX.Element {
  switch (kind) {
    case "permissions":
      return <UserPermissions user={user} roles={props.access.roles} onClose={props.onClose} />;
    case "roles":
      return <EditRolesDialog user={user} {...props} />;
    case "password":
      return <ResetPasswordDialog user={user} {...props} />;
    case "disable":
      return <DisableUserDialog user={user} {...props} />;
    case "delete":
      return <DeleteUserDialog user={user} {...props} />;
  }
}

export function Users({ access, onChange }: AccessProps): JSX.Element {
  const [dialog, setDialog] = useState<OpenDialog | undefined>(undefined);
  if (access.users.length === 0) return <EmptyState icon="users" title={t("noUsers")} text={t("noUsersHint")} />;
  const renderRow = (user: User) => {
    const { name, isDisabled } = user;
    const open = (kind: OpenDialog["kind"]) => () => setDialog({ kind, user });
    const enable = () =>
      applyChanges([{ setDisabled: { name, isDisabled: false } }], t("userEnabled", { name }), onChange).catch(
        showError,
      );
    const isSelf = name === currentUser.value;
    const actions = [
      { label: t("editRoles"), onSelect: open("roles") },
      { label: t("resetPassword"), onSelect: open("password") },
      { label: t("enableUser"), isHidden: !isDisabled, onSelect: enable },
      { label: t("disableUser"), isHidden: isSelf || isDisabled, isDanger: true, onSelect: open("disable") },
      { label: t("deleteUser"), isHidden: isSelf, isDanger: true, onSelect: open("delete") },
    ];
    return (
      <tr key={name} class={isDisabled ? "dimmed" : ""}>
        <td>
          <span class="inline">
            <button type="button" class="link" title={t("permissionsOf", { name })} onClick={open("permissions")}>
              {name}
            </button>
            {user.isAdmin && <Badge tone="info">{t("administrator")}</Badge>}
          </span>
        </td>
        <td>
          <Status tone={isDisabled ? "neutral" : "good"}>{t(isDisabled ? "userDisabled" : "userActive")}</Status>
        </td>
        <td class="grow">
          <RoleTags roles={user.roles} />
        </td>
        <td data-label={t("navTokens")}>
          <a class="link" href={href("tokens", { user: name })}>
            {formatNumber(access.tokens.filter((it) => it.name === name).length)}
          </a>
        </td>
        <td class="actions">
          <RowActions name={name} actions={actions.map(writeAction)} />
        </td>
      </tr>
    );
  };
  return (
    <>
      <table>
        <thead>
          <tr>
            <th>{t("accountName")}</th>
            <th>{t("state")}</th>
            <th>{t("roles")}</th>
            <th>{t("navTokens")}</th>
            <th>{t("actions")}</th>
          </tr>
        </thead>
        <tbody>{access.users.map(renderRow)}</tbody>
      </table>
      {dialog && <UserDialog {...dialog} access={access} onChange={onChange} onClose={() => setDialog(undefined)} />}
    </>
  );
}
