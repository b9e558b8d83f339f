// The API token page: lists, creates and revokes tokens.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Access, type ApiToken, changeAccess, getAccessWithTokenUse } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { Badge } from "../../components/badge.tsx";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { FilterSelect } from "../../components/filter_select.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { Page } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { formatDateTime, formatRelativeTime, t } from "../../i18n.ts";
import { queryParam } from "../../router.ts";
import { type AccessDialogProps, ConfirmChange } from "./changes.tsx";
import { RoleTags } from "./permissions.tsx";
import { useSecretFlow } from "./secret.tsx";

const DAY_SECONDS = 86_400;
const DEFAULT_LIFETIME_DAYS = 90;
const MAX_LIFETIME_DAYS = 366;
/** Tokens that expire within this time are highlighted. */
const EXPIRY_WARNING_SECONDS = 7 * DAY_SECONDS;

function CreateTokenDialog({ access, onChange, onClose }: AccessDialogProps): JSX.Element {
  const [name, setName] = useState(queryParam("user"));
  const [days, setDays] = useState(String(DEFAULT_LIFETIME_DAYS));
  const [roles, setRoles] = useState<string[] | null>(null);
  const { secretDialog, showSecret, closeForm } = useSecretFlow(onClose);
  const user = access.users.find((it) => it.name === name);
  const isLifetimeValid = /^\d+$/.test(days) && Number(days) >= 1 && Number(days) <= MAX_LIFETIME_DAYS;
  const selectUser = (selected: string) => {
    setName(selected);
    setRoles(null);
  };
  const create = async () => {
    const { secret } = await changeAccess({ addToken: { name, roles, seconds: Number(days) * DAY_SECONDS } });
    if (secret !== null)
      showSecret({ title: t("tokenCreatedTitle", { name }), usage: t("secretUsage", { name }), secret });
    onChange();
  };
  return (
    secretDialog ?? (
      <FormDialog
        title={t("createToken")}
        action={t("create")}
        missing={[user === undefined && t("user"), roles?.length === 0 && t("roles")]}
        isReady={isLifetimeValid}
        onDone={create}
        onClose={closeForm}
      >
        <SelectField
          label={t("user")}
          value={name}
          values={access.users.map((it) => it.name)}
          named={(value) => value || t("tokenSelectUser")}
          onChange={selectUser}
        />
        <Field
          label={t("tokenLifetime")}
          value={days}
          onInput={setDays}
          error={isLifetimeValid ? undefined : t("tokenLifetimeRule", { n: MAX_LIFETIME_DAYS })}
        />
        {user !== undefined && user.roles.length > 0 && (
          <Checkbox
            label={t("tokenLimitRoles")}
            isChecked={roles !== null}
            onChange={(isLimited) => setRoles(isLimited ? [] : null)}
          />
        )}
        {user && roles && <CheckboxGroup label={t("roles")} values={user.roles} selected={roles} onChange={setRoles} />}
        {user?.isAdmin === true && roles === null && <Alert tone="warn">{t("tokenAdminWarning", { name })}</Alert>}
      </FormDialog>
    )
  );
}

const isSoon = (unixSeconds: number): boolean => unixSeconds - Date.now() / 1000 < EXPIRY_WARNING_SECONDS;

function Expiry({ token: { until, isPassword } }: { token: ApiToken }): JSX.Element {
  if (until === null) return <span class="muted">{t(isPassword ? "tokenNeverExpires" : "tokenExpired")}</span>;
  return <span class={isSoon(until) ? "text-warn" : ""}>{formatDateTime(until * 1000)}</span>;
}

function TokenTable({ access, onRevoke }: { access: Access; onRevoke: (token: ApiToken) => void }): JSX.Element {
  const username = queryParam("user");
  const tokens = access.tokens.filter((it) => username === "" || it.name === username);
  if (tokens.length === 0) {
    const title = username === "" ? t("noTokens") : t("noTokensOf", { name: username });
    return <EmptyState icon="key" title={title} text={t("noTokensHint")} />;
  }
  const disabledUsers = new Set(access.users.filter((it) => it.isDisabled).map((it) => it.name));
  const renderRow = (token: ApiToken) => {
    const { id, name, roles, used } = token;
    const revoke = writeAction({ label: t("revokeTokenButton"), isDanger: true, onSelect: () => onRevoke(token) });
    return (
      <tr key={id}>
        <td>
          <span class="inline">
            <span class="row-name">{name}</span>
            {disabledUsers.has(name) && <Badge tone="warn">{t("tokenSuspended")}</Badge>}
          </span>
        </td>
        <td>
          <span class="inline">
            <span class="mono">{id}</span>
            {token.isPassword && <Badge>{t("tokenIsPassword")}</Badge>}
          </span>
        </td>
        <td>{roles === null ? <span class="muted">{t("tokenAllRoles")}</span> : <RoleTags roles={roles} />}</td>
        <td data-label={t("tokenExpires")}>
          <Expiry token={token} />
        </td>
        <td data-label={t("tokenLastUsed")}>
          {used ? (
            <span title={formatDateTime(used * 1000)}>{formatRelativeTime(used * 1000)}</span>
          ) : (
            <span class="muted">{t("tokenNotUsed")}</span>
          )}
        </td>
        <td class="actions">
          <RowActions name={id} actions={[revoke]} />
        </td>
      </tr>
    );
  };
  return (
    <table>
      <thead>
        <tr>
          {(["user", "tokenId", "roles", "tokenExpires", "tokenLastUsed", "actions"] as const).map((it) => (
            <th key={it}>{t(it)}</th>
          ))}
        </tr>
      </thead>
      <tbody>{tokens.toSorted((a, b) => a.name.localeCompare(b.name)).map(renderRow)}</tbody>
    </table>
  );
}

export function TokensPage(): JSX.Element {
  const query = useQuery(getAccessWithTokenUse, []);
  useServerEvents(query.refetch, ({ again }) => again.includes("access"));
  const [isCreating, setCreating] = useState(false);
  const [revoking, setRevoking] = useState<ApiToken | undefined>(undefined);
  const users = query.data?.users.map(({ name }) => ({ value: name, label: name })) ?? [];
  return (
    <Page
      title={t("navTokens")}
      description={t("tokensIntro")}
      actions={
        query.data && (
          <WriteButton label={t("createToken")} icon="plus" variant="primary" onClick={() => setCreating(true)} />
        )
      }
      toolbar={
        <FilterSelect
          name="user"
          label={t("user")}
          options={[{ value: "", label: t("tokenAllUsers") }, ...users]}
        />
      }
    >
      <LoadState query={query}>{(access) => <TokenTable access={access} onRevoke={setRevoking} />}</LoadState>
      {isCreating && query.data && (
        <CreateTokenDialog access={query.data} onChange={query.refetch} onClose={() => setCreating(false)} />
      )}
      {revoking && (
        <ConfirmChange
          title={t("revokeTokenTitle", { id: revoking.id, name: revoking.name })}
          action={t("revokeToken")}
          change={{ revokeToken: { id: revoking.id } }}
          message={t("tokenRevoked", { id: revoking.id })}
          onChange={query.refetch}
          onClose={() => setRevoking(undefined)}
        >
          <p>{t("revokeTokenDetail")}</p>
        </ConfirmChange>
      )}
    </Page>
  );
}
