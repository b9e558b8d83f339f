// Who else vouches for people and programs: issuers of tokens, and the directory.

import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";

import { type Access, changeAccess, type Issuer } from "../../api/access.ts";
import { Asked } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { pairsIn } from "../../key_values.ts";
import { returnAddresses } from "../../oidc_callback.ts";
import { say } from "../../i18n.ts";
import { Tags } from "../config/list.tsx";
import { ChosenRoles } from "./dialogs.tsx";

interface IssuersProps {
  of: Issuer[];
  onRemove: (issuer: Issuer) => void;
}

export function Issuers({ of, onRemove }: IssuersProps): JSX.Element {
  const row = (it: Issuer) => (
    <tr key={it.name}>
      <td>
        {it.name}
        {it.isForLogin === true && <span class="mark">{say("login")}</span>}
      </td>
      <td class="grows">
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
        <Tags of={it.roles.join(",")} />
      </td>
      <td class="acts">
        <button type="button" class="quiet" onClick={() => onRemove(it)}>
          {say("remove")}
        </button>
      </td>
    </tr>
  );
  return (
    <table>
      <thead>
        <tr>
          <th>{say("issuer")}</th>
          <th>{say("vouchesFor")}</th>
          <th>{say("roles")}</th>
          <th>{say("actions")}</th>
        </tr>
      </thead>
      <tbody>{of.map(row)}</tbody>
    </table>
  );
}

/** What the issuer has to be told. */
function ReturnAddresses({ of }: { of: string }): JSX.Element {
  const heading = useId();
  return (
    <div class="field" role="group" aria-labelledby={heading}>
      <span id={heading}>{say("returnAddresses")}</span>
      {returnAddresses(of).map((it) => (
        <code key={it}>{it}</code>
      ))}
      <small>{say("returnAddressesHint")}</small>
    </div>
  );
}

export function NewIssuer({ of, onDone, onClose }: { of: Access; onDone: () => void; onClose: () => void }): JSX.Element {
  const [name, setName] = useState("");
  const [url, setUrl] = useState("");
  const [audience, setAudience] = useState("");
  const [claims, setClaims] = useState("");
  const [roles, setRoles] = useState<string[]>([]);
  const [isForLogin, setForLogin] = useState(true);
  const [scopes, setScopes] = useState("");
  const text = useId();
  const said = pairsIn(claims);
  const isRead = typeof said !== "number";
  const create = async () => {
    const issuer = { name: name.trim(), url: url.trim(), audience: audience.trim(), claims: Object.entries(said), roles };
    const forLogin = { isForLogin, scopes: scopes.split(/\s+/).filter((it) => it !== "") };
    await changeAccess({ addIssuer: isForLogin ? { ...issuer, ...forLogin } : issuer });
    onDone();
  };
  const isReady = [name, url, audience].every((it) => it.trim() !== "") && isRead && claims.trim() !== "" && roles.length > 0;
  return (
    <Asked title={say("newIssuer")} action={say("create")} isReady={isReady} onDone={create} onClose={onClose}>
      <Field label={say("name")} value={name} onInput={setName} isRequired isFirst />
      <Field label="URL" value={url} onInput={setUrl} hint={say("issuerHint")} isRequired />
      <label class="check">
        <input type="checkbox" checked={isForLogin} onChange={(event) => setForLogin(event.currentTarget.checked)} />
        {say("forLogin")}
      </label>
      <Field label={say(isForLogin ? "clientId" : "audience")} value={audience} onInput={setAudience} isRequired />
      {isForLogin && (
        <>
          <ReturnAddresses of={name.trim()} />
          <Field label={say("scopes")} value={scopes} onInput={setScopes} hint={say("scopesHint")} />
        </>
      )}
      <div class="field">
        <label for={text}>{say("claims")}</label>
        <textarea id={text} rows={2} value={claims} onInput={(event) => setClaims(event.currentTarget.value)} />
        <small class={isRead ? "" : "error"}>{isRead ? say("claimsHint") : say("badMetadata", { n: said })}</small>
      </div>
      <ChosenRoles all={of.roles.map((role) => role.name)} chosen={roles} onChange={setRoles} />
    </Asked>
  );
}
