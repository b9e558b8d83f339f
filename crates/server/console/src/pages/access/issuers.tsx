// The table of identity providers, and the dialog that adds one.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import type { Issuer } from "../../api/access.ts";
import { Badge } from "../../components/badge.tsx";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { KeyValueEditor, KeyValueTags } from "../../components/key_value_editor.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { t } from "../../i18n.ts";
import { findInvalidRow, fromRows } from "../../key_values.ts";
import { redirectUris } from "../../oidc_callback.ts";
import { type AccessDialogProps, type AccessProps, applyChanges, ConfirmChange } from "./changes.tsx";
import { RoleTags } from "./permissions.tsx";
import { assignableRoles } from "./user_dialogs.tsx";

export function IdentityProviders({ access, onChange }: AccessProps): JSX.Element {
  const [deleting, setDeleting] = useState<string | undefined>(undefined);
  const renderRow = ({ name, url, claims, roles, isForLogin }: Issuer) => (
    <tr key={name}>
      <td>
        <span class="inline">
          <span class="row-name">{name}</span>
          {isForLogin && <Badge tone="info">{t("providerSso")}</Badge>}
        </span>
      </td>
      <td class="grow mono">{url}</td>
      <td data-label={t("providerClaims")}>
        <KeyValueTags entries={claims} />
      </td>
      <td data-label={t("roles")}>
        <RoleTags roles={roles} />
      </td>
      <td class="actions">
        <RowActions
          name={name}
          actions={[writeAction({ label: t("remove"), isDanger: true, onSelect: () => setDeleting(name) })]}
        />
      </td>
    </tr>
  );
  if (access.issuers.length === 0)
    return <EmptyState icon="key" title={t("noProviders")} text={t("noProvidersHint")} />;
  return (
    <>
      <table>
        <thead>
          <tr>
            <th>{t("name")}</th>
            <th>{t("providerUrl")}</th>
            <th>{t("providerClaims")}</th>
            <th>{t("roles")}</th>
            <th>{t("actions")}</th>
          </tr>
        </thead>
        <tbody>{access.issuers.map(renderRow)}</tbody>
      </table>
      {deleting !== undefined && (
        <ConfirmChange
          title={t("deleteProviderTitle", { name: deleting })}
          action={t("deleteProvider")}
          change={{ removeIssuer: { name: deleting } }}
          message={t("providerDeleted", { name: deleting })}
          onChange={onChange}
          onClose={() => setDeleting(undefined)}
        >
          <p>{t("deleteProviderDetail")}</p>
        </ConfirmChange>
      )}
    </>
  );
}

/** The redirect URIs that must be registered at the provider. */
function RedirectUris({ providerName }: { providerName: string }): JSX.Element {
  const heading = useId();
  return (
    <div class="field" role="group" aria-labelledby={heading}>
      <span id={heading}>{t("providerRedirectUris")}</span>
      {redirectUris(providerName).map((it) => (
        <code key={it}>{it}</code>
      ))}
      <small>{t("providerRedirectUrisHint")}</small>
    </div>
  );
}

export function AddProviderDialog({ access, onChange, onClose }: AccessDialogProps): JSX.Element {
  const [typedName, setTypedName] = useState("");
  const [url, setUrl] = useState("");
  const [audience, setAudience] = useState("");
  const [claimRows, setClaimRows] = useState([{ key: "", value: "" }]);
  const [roles, setRoles] = useState<string[]>([]);
  const [isForLogin, setForLogin] = useState(true);
  const [scopes, setScopes] = useState("");
  const name = typedName.trim();
  const claims = Object.entries(fromRows(claimRows)).map(([claim, pattern]): [string, string] => [
    claim,
    pattern.trim(),
  ]);
  const add = () => {
    const issuer = { name, url: url.trim(), audience: audience.trim(), claims, roles };
    const login = { isForLogin, scopes: scopes.split(/\s+/).filter((it) => it !== "") };
    return applyChanges(
      [{ addIssuer: { ...issuer, ...(isForLogin && login) } }],
      t("providerAdded", { name }),
      onChange,
    );
  };
  const exists = access.issuers.some((it) => it.name === name);
  const areClaimsValid = claims.length > 0 && findInvalidRow(claimRows) < 0;
  const isReady =
    [name, url, audience].every((it) => it.trim() !== "") && !exists && areClaimsValid && roles.length > 0;
  const allRoles = assignableRoles(access);
  return (
    <FormDialog
      title={t("addProvider")}
      action={t("create")}
      size="medium"
      isReady={isReady}
      onDone={add}
      onClose={onClose}
    >
      <div class="field-row">
        <Field
          label={t("name")}
          value={typedName}
          onInput={setTypedName}
          error={exists ? t("providerExists", { name }) : undefined}
          isRequired
          isFirst
        />
        <Field
          label={t(isForLogin ? "providerClientId" : "providerAudience")}
          value={audience}
          onInput={setAudience}
          isRequired
        />
      </div>
      <Field label={t("providerUrl")} value={url} onInput={setUrl} hint={t("providerUrlHint")} isRequired />
      <Checkbox label={t("providerForLogin")} isChecked={isForLogin} onChange={setForLogin} />
      {isForLogin && (
        <>
          <RedirectUris providerName={name} />
          <Field label={t("providerScopes")} value={scopes} onInput={setScopes} hint={t("providerScopesHint")} />
        </>
      )}
      <KeyValueEditor
        label={t("providerClaims")}
        rows={claimRows}
        hint={t("providerClaimsHint")}
        onChange={setClaimRows}
      />
      <CheckboxGroup
        label={t("roles")}
        values={allRoles}
        selected={roles}
        hint={allRoles.length === 0 ? t("createRoleFirst") : undefined}
        onChange={setRoles}
      />
    </FormDialog>
  );
}
