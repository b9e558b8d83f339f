// The table of OIDC and LDAP role mappings, and the dialog that adds an issuer.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import { type Access, changeAccess, type Issuer } from "../../api/access.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { parseKeyValues } from "../../key_values.ts";
import { redirectUris } from "../../oidc_callback.ts";
import { t } from "../../i18n.ts";
import { Tags } from "../config/list.tsx";
import { RolePicker } from "./dialogs.tsx";

interface IssuersProps {
  issuers: Issuer[];
  onRemove: (issuer: Issuer) => void;
}

export function Issuers({ issuers, onRemove }: IssuersProps): JSX.Element {
  const row = (it: Issuer) => (
    <tr key={it.name}>
      <td>
        {it.name}
        {it.isForLogin === true && <span class="badge info">{t("login")}</span>}
      </td>
      <td class="grow">
        <span class="mono wraps">{it.url}</span>
        <ul class="permissions">
          {Object.entries(it.claims).map(([claim, pattern]) => (
            <li key={claim}>
              <code>
                {claim}={pattern}
              </code>
            </li>
          ))}
        </ul>
      </td>
      <td>
        <Tags tags={it.roles.join(",")} />
      </td>
      <td class="actions">
        <button type="button" class="quiet" onClick={() => onRemove(it)}>
          {t("remove")}
        </button>
      </td>
    </tr>
  );
  return (
    <table>
      <thead>
        <tr>
          <th>{t("issuer")}</th>
          <th>{t("appliesTo")}</th>
          <th>{t("roles")}</th>
          <th>{t("actions")}</th>
        </tr>
      </thead>
      <tbody>{issuers.map(row)}</tbody>
    </table>
  );
}

/** The redirect URIs that must be registered at the provider. */
function RedirectUris({ issuerName }: { issuerName: string }): JSX.Element {
  const heading = useId();
  return (
    <div class="field" role="group" aria-labelledby={heading}>
      <span id={heading}>{t("returnAddresses")}</span>
      {redirectUris(issuerName).map((it) => (
        <code key={it}>{it}</code>
      ))}
      <small>{t("returnAddressesHint")}</small>
    </div>
  );
}

export function NewIssuer({
  access,
  onDone,
  onClose,
}: {
  access: Access;
  onDone: () => void;
  onClose: () => void;
}): JSX.Element {
  const [name, setName] = useState("");
  const [url, setUrl] = useState("");
  const [audience, setAudience] = useState("");
  const [claims, setClaims] = useState("");
  const [roles, setRoles] = useState<string[]>([]);
  const [isForLogin, setForLogin] = useState(true);
  const [scopes, setScopes] = useState("");
  const text = useId();
  const parsedClaims = parseKeyValues(claims);
  const areClaimsValid = typeof parsedClaims !== "number";
  const create = async () => {
    const issuer = {
      name: name.trim(),
      url: url.trim(),
      audience: audience.trim(),
      claims: Object.entries(parsedClaims),
      roles,
    };
    const forLogin = { isForLogin, scopes: scopes.split(/\s+/).filter((it) => it !== "") };
    await changeAccess({ addIssuer: isForLogin ? { ...issuer, ...forLogin } : issuer });
    onDone();
  };
  const isReady =
    [name, url, audience].every((it) => it.trim() !== "") && areClaimsValid && claims.trim() !== "" && roles.length > 0;
  return (
    <FormDialog title={t("newIssuer")} action={t("create")} isReady={isReady} onDone={create} onClose={onClose}>
      <Field label={t("name")} value={name} onInput={setName} isRequired isFirst />
      <Field label="URL" value={url} onInput={setUrl} hint={t("issuerHint")} isRequired />
      <label class="check">
        <input type="checkbox" checked={isForLogin} onChange={(event) => setForLogin(event.currentTarget.checked)} />
        {t("forLogin")}
      </label>
      <Field label={t(isForLogin ? "clientId" : "audience")} value={audience} onInput={setAudience} isRequired />
      {isForLogin && (
        <>
          <RedirectUris issuerName={name.trim()} />
          <Field label={t("scopes")} value={scopes} onInput={setScopes} hint={t("scopesHint")} />
        </>
      )}
      <div class="field">
        <label for={text}>{t("claims")}</label>
        <textarea id={text} rows={2} value={claims} onInput={(event) => setClaims(event.currentTarget.value)} />
        <small class={areClaimsValid ? "" : "error"}>
          {areClaimsValid ? t("claimsHint") : t("badMetadata", { n: parsedClaims })}
        </small>
      </div>
      <RolePicker all={access.roles.map((role) => role.name)} chosen={roles} onChange={setRoles} />
    </FormDialog>
  );
}
