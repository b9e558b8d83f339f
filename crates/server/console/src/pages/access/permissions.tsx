// What somebody may do: oneself, or a user that an administrator looks at.

import type { JSX } from "preact";

import type { Permission, Role, User } from "../../api/access.ts";
import { type Me, me, type One } from "../../api/server.ts";
import { type Answer, useAnswer, useNews } from "../../hooks/query.ts";
import { Dialog } from "../../components/dialog.tsx";
import { Shown } from "../../components/load_state.tsx";
import { called } from "../../display_name.ts";
import { listed, say } from "../../i18n.ts";

/** What one may do oneself, anew as soon as that changes. */
export function useRights(of?: One): Answer<Me> {
  const answer = useAnswer((signal) => me(of, signal), []);
  useNews(answer.again, ({ again }) => again.includes("access"));
  return answer;
}

const ACTIONS = ["r", "w", "a"] as const;

/** What letters of a permission allow. */
export const actionNamed = (letters: string): string =>
  listed(ACTIONS.filter((it) => letters.includes(it)).map((it) => say(`may_${it}`))) || letters;

export function Permitted({ of: { resource, action } }: { of: Permission }): JSX.Element {
  return (
    <>
      <code>{resource}</code> <span class="tag">{actionNamed(action)}</span>
    </>
  );
}

interface Right extends Permission {
  /** The role that it comes from. */
  role?: string;
}

function List({ isAdmin, all }: { isAdmin: boolean; all: Right[] }): JSX.Element {
  if (isAdmin) return <p>{say("mayAnything")}</p>;
  if (all.length === 0) return <p>{say("mayNothing")}</p>;
  return (
    <ul class="permissions">
      {all.map((it) => (
        <li key={`${it.role} ${it.resource} ${it.action}`}>
          <Permitted of={it} />
          {it.role !== undefined && <span class="soft">{it.role}</span>}
        </li>
      ))}
    </ul>
  );
}

interface RightsProps {
  of: User;
  roles: Role[];
  onClose: () => void;
}

export function Rights({ of, roles, onClose }: RightsProps): JSX.Element {
  const held = roles.filter((role) => of.roles.includes(role.name));
  const all = held.flatMap(({ name, permissions }) => permissions.map((it) => ({ ...it, role: name })));
  return (
    <Dialog title={say("mayDoWhat", { name: of.name })} onClose={onClose}>
      <div class="body last">
        <List isAdmin={of.isAdmin} all={all} />
      </div>
    </Dialog>
  );
}

function mine({ namespaces, areas }: Me): Right[] {
  const all = [
    ...Object.entries(namespaces).map(([resource, action]) => ({ resource, action })),
    ...Object.entries(areas).map(([name, action]) => ({ resource: `cluster/${name}`, action })),
  ];
  return all.filter((it) => it.action !== "");
}

export function MyRights({ name, onClose }: { name: string; onClose: () => void }): JSX.Element {
  const answer = useRights();
  return (
    <Dialog title={say("mayDoWhat", { name: called(name) })} onClose={onClose}>
      <div class="body last">
        <Shown of={answer}>
          {(told) => (
            <>
              <List isAdmin={told.isAdmin} all={mine(told)} />
              {!told.isAdmin && Object.keys(told.namespaces).length > 0 && <p class="soft">{say("mayInPart")}</p>}
            </>
          )}
        </Shown>
      </div>
    </Dialog>
  );
}
