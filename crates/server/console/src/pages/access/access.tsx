// The access control page, with tabs for users, roles, identity providers and the auth mode.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { getAccess } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page, Tabs } from "../../components/page.tsx";
import { WriteButton } from "../../components/write_controls.tsx";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { AuthModeTab } from "./auth_mode.tsx";
import { GrantDialog } from "./grant.tsx";
import { AddProviderDialog, IdentityProviders } from "./issuers.tsx";
import { Roles } from "./roles.tsx";
import { CreateUserDialog } from "./user_dialogs.tsx";
import { Users } from "./users.tsx";

const TABS = ["users", "roles", "providers", "mode"] as const;
const CREATE_LABELS = { users: "createUser", roles: "createRole", providers: "addProvider" } as const;

export function AccessPage(): JSX.Element {
  const query = useQuery(getAccess, []);
  useServerEvents(query.refetch, ({ again }) => again.includes("access"));
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "users";
  const [creating, setCreating] = useState<keyof typeof CREATE_LABELS | undefined>(undefined);
  const tabs = [
    { id: "users", label: t("users"), count: query.data?.users.length },
    { id: "roles", label: t("roles"), count: query.data?.roles.length },
    { id: "providers", label: t("identityProviders"), count: query.data?.issuers.length },
    { id: "mode", label: t("authModeAndDenials") },
  ];
  const close = () => setCreating(undefined);
  return (
    <Page
      title={t("navAccess")}
      description={t("accessIntro")}
      actions={
        tab !== "mode" &&
        query.data && (
          <WriteButton label={t(CREATE_LABELS[tab])} icon="plus" variant="primary" onClick={() => setCreating(tab)} />
        )
      }
      tabs={<Tabs tabs={tabs} current={tab} />}
    >
      <LoadState query={query}>
        {(access) => {
          const props = { access, onChange: query.refetch };
          return (
            <>
              {access.mode !== "enforce" && <Alert tone="warn">{t("accessNotEnforced")}</Alert>}
              {tab === "users" && <Users {...props} />}
              {tab === "roles" && <Roles {...props} />}
              {tab === "providers" && <IdentityProviders {...props} />}
              {tab === "mode" && <AuthModeTab {...props} />}
              {creating === "users" && <CreateUserDialog {...props} onClose={close} />}
              {creating === "roles" && <GrantDialog {...props} target={{ kind: "newRole" }} onClose={close} />}
              {creating === "providers" && <AddProviderDialog {...props} onClose={close} />}
            </>
          );
        }}
      </LoadState>
    </Page>
  );
}
