// The table of identity providers, and the dialog that adds one.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import type { Issuer } from "../../api/access.ts";
import { errorMessage } from "../../api/client.ts";
import { Badge } from "../../components/badge.tsx";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { KeyValueEditor, KeyValueTags } from "../../components/key_value_editor.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { EmptyState } from "../../components/states.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { t } from "../../i18n.ts";
import { findInvalidRow, fromRows } from "../../key_values.ts";
import { redirectUris } from "../../oidc_callback.ts";
import { type AccessDialogProps, type AccessProps, applyChanges, ConfirmChange, nameError } from "./changes.tsx";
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

/** Plain HTTP is safe only within one host. */
const isProviderUrl = (url: string): boolean =>
  /^(https:\/\/[^\s/@]+|http:\/\/(localhost|127(\.\d+){3}|\[::1\])(:\d+)?)(\/\S*)?$/i.test(url) && URL.canParse(url);

/** At most 20 scopes, with the characters of RFC 6749, section 3.3. A comma is more likely meant as a separator. */
const areScopes = (scopes: string[]): boolean =>
  scopes.length <= 20 && scopes.every((it) => /^[!-~]{1,512}$/.test(it) && !/["\\,]/.test(it));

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
  const scopeList = scopes.split(/\s+/).filter((it) => it !== "");
  const rejection = useRejection({ url });
  const explain = (error: unknown) => {
    const [, declared] = /declares the issuer "(.*?)"/.exec(errorMessage(error)) ?? [];
    throw declared === undefined ? error : rejection.reject("url", t("providerUrlMismatch", { url: declared }));
  };
  const add = () => {
    const issuer = { name, url: url.trim(), audience: audience.trim(), claims, roles };
    const login = { isForLogin, scopes: scopeList };
    return applyChanges(
      [{ addIssuer: { ...issuer, ...(isForLogin && login) } }],
      t("providerAdded", { name }),
      onChange,
    ).catch(explain);
  };
  const exists = access.issuers.some((it) => it.name === name);
  const errors = {
    name: exists ? t("providerExists", { name }) : nameError(name),
    url: url.trim() === "" || isProviderUrl(url.trim()) ? undefined : t("providerUrlRule"),
    scopes: !isForLogin || areScopes(scopeList) ? undefined : t("providerScopesRule"),
  };
  const audienceLabel = t(isForLogin ? "providerClientId" : "providerAudience");
  const allRoles = assignableRoles(access);
  return (
    <FormDialog
      title={t("addProvider")}
      action={t("create")}
      size="medium"
      missing={[
        name === "" && t("name"),
        audience.trim() === "" && audienceLabel,
        url.trim() === "" && t("providerUrl"),
        (claims.length === 0 || claims.some(([, pattern]) => pattern === "")) && t("providerClaims"),
        roles.length === 0 && t("roles"),
      ]}
      isReady={Object.values(errors).every((it) => it === undefined) && findInvalidRow(claimRows) < 0}
      onDone={add}
      onClose={onClose}
    >
      <div class="field-row">
        <Field label={t("name")} value={typedName} onInput={setTypedName} error={errors.name} isRequired isFirst />
        <Field label={audienceLabel} value={audience} onInput={setAudience} isRequired />
      </div>
      <Field
        label={t("providerUrl")}
        value={url}
        onInput={setUrl}
        hint={t("providerUrlHint")}
        error={errors.url ?? rejection.errorOf("url")}
        isRequired
      />
      <Checkbox label={t("providerForLogin")} isChecked={isForLogin} onChange={setForLogin} />
      {isForLogin && (
        <>
          <RedirectUris providerName={name} />
          <Field
            label={t("providerScopes")}
            value={scopes}
            onInput={setScopes}
            hint={t("providerScopesHint")}
            error={errors.scopes}
          />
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
