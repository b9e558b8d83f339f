// The table of roles with their permissions and members.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, ADMIN_ROLE, ANONYMOUS_ROLE, DNS_ROLE, type Permission, type Role } from "../../api/access.ts";
import { Badge } from "../../components/badge.tsx";
import { Icon } from "../../components/icon.tsx";
import { cachedNamespaces, namespaceName } from "../../components/namespace.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { formatList, t } from "../../i18n.ts";
import { hasQuorum } from "../../status.ts";
import { type AccessDialogProps, type AccessProps, ConfirmChange } from "./changes.tsx";
import { GrantDialog } from "./grant.tsx";
import { actionLabel, PermissionLabel } from "./permissions.tsx";
import { namespaceWarning, resourceNamespace } from "./resource.ts";

/** Returns the users and identity providers that have the role, or the requests that a built-in role applies to. */
function members(role: string, { users, issuers }: Access): string[] {
  const builtIn = role === ANONYMOUS_ROLE || role === DNS_ROLE ? [t(`role_${role}`)] : [];
  return [...builtIn, ...[...users, ...issuers].filter((it) => it.roles.includes(role)).map((it) => it.name)];
}

type OpenDialog = { role: string } & ({ kind: "grant" | "delete" } | { kind: "revoke"; permission: Permission });

function RoleDialog({ dialog, ...props }: AccessDialogProps & { dialog: OpenDialog }): JSX.Element {
  const { role } = dialog;
  if (dialog.kind === "grant") return <GrantDialog target={{ kind: "role", role }} {...props} />;
  const affected = members(role, props.access);
  const impact = affected.length > 0 && <p>{t("roleAffects", { names: formatList(affected) })}</p>;
  if (dialog.kind === "revoke") {
    const { resource, action } = dialog.permission;
    const values = { name: role, resource, action: actionLabel(action) };
    return (
      <ConfirmChange
        title={t("revokePermissionTitle", values)}
        action={t("revokePermission")}
        change={{ revoke: { role, resource, action } }}
        message={t("permissionRevoked", values)}
        {...props}
      >
        <p>{t("revokePermissionDetail", values)}</p>
        {impact}
      </ConfirmChange>
    );
  }
  return (
    <ConfirmChange
      title={t("deleteRoleTitle", { name: role })}
      action={t("deleteRole")}
      change={{ unbind: { role } }}
      message={t("roleDeleted", { name: role })}
      {...props}
    >
      <p>{t("deleteRoleDetail")}</p>
      {impact}
    </ConfirmChange>
  );
}

interface PermissionItemProps {
  permission: Role["permissions"][number];
  onRevoke: () => void;
}

function PermissionItem({ permission, onRevoke }: PermissionItemProps): JSX.Element {
  const { resource, action, isUnderstood } = permission;
  const warning = isUnderstood ? namespaceWarning(resource, cachedNamespaces.value) : t("permissionUnsupported");
  const namespace = resourceNamespace(resource);
  const label = t("revokePermissionLabel", { resource, action: actionLabel(action) });
  return (
    <li>
      <PermissionLabel permission={permission} />
      {namespaceName(namespace) !== namespace && <span class="muted">{namespaceName(namespace)}</span>}
      {warning !== undefined && <Badge tone="warn">{t("permissionNoEffect")}</Badge>}
      <button
        type="button"
        class="quiet square danger"
        aria-label={label}
        title={label}
        disabled={!hasQuorum.value}
        onClick={onRevoke}
      >
        <Icon name="close" />
      </button>
      {warning !== undefined && <small class="cell-note">{warning}</small>}
    </li>
  );
}

export function Roles({ access, onChange }: AccessProps): JSX.Element {
  const [dialog, setDialog] = useState<OpenDialog | undefined>(undefined);
  if (access.roles.length === 0) return <EmptyState icon="users" title={t("noRoles")} text={t("noRolesHint")} />;
  const renderRow = ({ name: role, permissions }: Role) => {
    const actions = [
      { label: t("addPermission"), isHidden: role === ADMIN_ROLE, onSelect: () => setDialog({ kind: "grant", role }) },
      {
        label: t("deleteRole"),
        isDanger: true,
        deniedReason: role === ANONYMOUS_ROLE ? t("roleBuiltIn") : undefined,
        onSelect: () => setDialog({ kind: "delete", role }),
      },
    ];
    return (
      <tr key={role}>
        <td class="row-name">{role}</td>
        <td class="grow">
          {permissions.length === 0 && <span class="muted">{t("permissionsEmpty")}</span>}
          <ul class="permissions">
            {permissions.map((permission) => (
              <PermissionItem
                key={`${permission.resource} ${permission.action}`}
                permission={permission}
                onRevoke={() => setDialog({ kind: "revoke", role, permission })}
              />
            ))}
          </ul>
        </td>
        <td class="muted" data-label={t("roleMembers")}>
          {members(role, access).join(", ") || t("notSet")}
        </td>
        <td class="actions">
          <RowActions name={role} actions={actions.map(writeAction)} />
        </td>
      </tr>
    );
  };
  return (
    <>
      <table>
        <thead>
          <tr>
            <th>{t("role")}</th>
            <th>{t("permissions")}</th>
            <th>{t("roleMembers")}</th>
            <th>{t("actions")}</th>
          </tr>
        </thead>
        <tbody>{access.roles.map(renderRow)}</tbody>
      </table>
      {dialog && (
        <RoleDialog dialog={dialog} access={access} onChange={onChange} onClose={() => setDialog(undefined)} />
      )}
    </>
  );
}
