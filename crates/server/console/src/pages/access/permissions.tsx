// Shows the effective permissions of the current user or of another user.

import type { JSX } from "preact";

import type { Permission, Role, User } from "../../api/access.ts";
import { type Me, getMe } from "../../api/server.ts";
import { useQuery } from "../../hooks/query.ts";
import { Badge } from "../../components/badge.tsx";
import { Dialog } from "../../components/dialog.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { displayName } from "../../display_name.ts";
import { formatList, t } from "../../i18n.ts";

export const ACTIONS = ["r", "w", "a", "v", "m"] as const;

/** Formats action letters such as "rw" as localized words. */
export const actionLabel = (letters: string): string =>
  formatList(ACTIONS.filter((it) => letters.includes(it)).map((it) => t(`may_${it}`))) || letters;

export function PermissionLabel({ permission: { resource, action } }: { permission: Permission }): JSX.Element {
  return (
    <>
      <code>{resource}</code> <Badge tone={action === "r" ? "neutral" : "info"}>{actionLabel(action)}</Badge>
    </>
  );
}

interface GrantedPermission extends Permission {
  /** The role that grants the permission. */
  role?: string;
}

function List({ isAdmin, all }: { isAdmin: boolean; all: GrantedPermission[] }): JSX.Element {
  if (isAdmin) return <p>{t("administratorDetail")}</p>;
  if (all.length === 0) return <p>{t("permissionsEmpty")}</p>;
  return (
    <ul class="permissions">
      {all.map((it) => (
        <li key={`${it.role} ${it.resource} ${it.action}`}>
          <PermissionLabel permission={it} />
          {it.role !== undefined && <span class="muted">{it.role}</span>}
        </li>
      ))}
    </ul>
  );
}

interface UserPermissionsProps {
  user: User;
  roles: Role[];
  onClose: () => void;
}

export function UserPermissions({ user, roles, onClose }: UserPermissionsProps): JSX.Element {
  const held = roles.filter((role) => user.roles.includes(role.name));
  const all = held.flatMap(({ name, permissions }) => permissions.map((it) => ({ ...it, role: name })));
  return (
    <Dialog title={t("permissionsOf", { name: user.name })} onClose={onClose}>
      <div class="body last">
        <List isAdmin={user.isAdmin} all={all} />
      </div>
    </Dialog>
  );
}

function toPermissions({ namespaces, areas }: Me): GrantedPermission[] {
  const all = [
    ...Object.entries(namespaces).map(([resource, action]) => ({ resource, action })),
    ...Object.entries(areas).map(([name, action]) => ({ resource: `cluster/${name}`, action })),
  ];
  return all.filter((it) => it.action !== "");
}

export function MyPermissions({ name, onClose }: { name: string; onClose: () => void }): JSX.Element {
  const query = useQuery((signal) => getMe(undefined, signal), []);
  return (
    <Dialog title={t("permissionsOf", { name: displayName(name) })} onClose={onClose}>
      <div class="body last">
        <LoadState query={query}>
          {(response) => (
            <>
              <List isAdmin={response.isAdmin} all={toPermissions(response)} />
              {!response.isAdmin && Object.keys(response.namespaces).length > 0 && (
                <p class="muted">{t("permissionsPartial")}</p>
              )}
            </>
          )}
        </LoadState>
      </div>
    </Dialog>
  );
}

export function RoleTags({ roles }: { roles: string[] }): JSX.Element {
  return (
    <>
      {roles.map((role) => (
        <span key={role} class="tag">
          {role}
        </span>
      ))}
    </>
  );
}
