// The permission builder: a dialog that grants a permission to a new or an existing role.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type AccessChange, ANONYMOUS_ROLE, type User } from "../../api/access.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Facts } from "../../components/facts.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { cachedNamespaces, namespaceTitle } from "../../components/namespace.tsx";
import { formatList, t } from "../../i18n.ts";
import { me } from "../../permissions.ts";
import { type AccessDialogProps, applyChanges, nameError } from "./changes.tsx";
import { ACTIONS } from "./permissions.tsx";
import {
  AREAS,
  buildResource,
  EMPTY_RESOURCE,
  namespaceWarning,
  RESOURCE_TYPES,
  type ResourceForm,
} from "./resource.ts";

function namespaceOption(id: string): string {
  if (id === "") return t("resourceSelectNamespace");
  return id === "*" ? t("resourceAllNamespaces") : namespaceTitle(id);
}

function ResourceFields({
  form,
  onChange,
}: {
  form: ResourceForm;
  onChange: (form: ResourceForm) => void;
}): JSX.Element {
  const { type } = form;
  const set = (field: "namespace" | "group" | "name" | "custom") => (value: string) =>
    onChange({ ...form, [field]: value });
  const toType = (value: string) => RESOURCE_TYPES.find((it) => it === value) ?? type;
  const toArea = (value: string) => AREAS.find((it) => it === value) ?? form.area;
  const hasGroup = type === "all" || type === "config" || type === "naming";
  const isNamespaced = hasGroup || type === "ai";
  const types = RESOURCE_TYPES.filter((it) => it !== "ai" || me.value?.aiRegistry === true);
  const nameLabel = { config: t("dataId"), naming: t("serviceName"), ai: t("resourceAiName"), lock: t("lockName") };
  return (
    <>
      <SelectField
        label={t("resourceType")}
        value={type}
        values={types}
        named={(value) => t(`resourceType_${toType(value)}`)}
        onChange={(value) => onChange({ ...form, type: toType(value) })}
      />
      {isNamespaced && (
        <SelectField
          label={t("namespace")}
          value={form.namespace}
          values={[...cachedNamespaces.value.map((it) => it.id), "*"]}
          named={namespaceOption}
          onChange={set("namespace")}
        />
      )}
      {(isNamespaced || type === "lock") && (
        <div class="field-row">
          {hasGroup && (
            <Field label={t("group")} value={form.group} onInput={set("group")} hint={t("resourceWildcardHint")} />
          )}
          {type !== "all" && (
            <Field label={nameLabel[type]} value={form.name} onInput={set("name")} hint={t("resourceWildcardHint")} />
          )}
        </div>
      )}
      {type === "cluster" && (
        <SelectField
          label={t("resourceArea")}
          value={form.area}
          values={AREAS}
          named={(value) => t(`area_${toArea(value)}`)}
          onChange={(value) => onChange({ ...form, area: toArea(value) })}
        />
      )}
      {type === "custom" && (
        <Field label={t("resourcePattern")} value={form.custom} onInput={set("custom")} hint={t("resourceHint")} />
      )}
    </>
  );
}

export type GrantTarget =
  | { kind: "newRole" }
  | { kind: "role"; role: string }
  /** Grants the permission to a role, and assigns that role to the user. */
  | { kind: "user"; user: User };

interface GrantDialogProps extends AccessDialogProps {
  target: GrantTarget;
  initial?: { resource: ResourceForm; action: string };
}

function dialogTitle(target: GrantTarget): string {
  if (target.kind === "newRole") return t("createRole");
  return target.kind === "role"
    ? t("addPermissionTitle", { name: target.role })
    : t("grantToTitle", { name: target.user.name });
}

export function GrantDialog({ target, initial, access, onChange, onClose }: GrantDialogProps): JSX.Element {
  const user = target.kind === "user" ? target.user : undefined;
  // A role named after the user avoids widening a role that other users share.
  const [typedRole, setTypedRole] = useState(target.kind === "role" ? target.role : (user?.name ?? ""));
  const [form, setForm] = useState(initial?.resource ?? EMPTY_RESOURCE);
  const [actions, setActions] = useState(ACTIONS.filter((it) => (initial?.action ?? "r").includes(it)));
  /** The resource whose warning the user has acknowledged. */
  const [acknowledged, setAcknowledged] = useState("");

  const role = typedRole.trim();
  const resource = buildResource(form);
  const roleExists = access.roles.some((it) => it.name === role);
  const roleError = target.kind === "newRole" && roleExists ? t("roleExists", { name: role }) : nameError(role);
  const warning = namespaceWarning(resource, cachedNamespaces.value);
  const isAssigning = user !== undefined && !user.roles.includes(role);
  const otherMembers = [...access.users, ...access.issuers].filter(
    (it) => it.roles.includes(role) && it.name !== user?.name,
  );
  const grant = () => {
    const changes: AccessChange[] = [{ grant: { role, resource, action: actions.join("") } }];
    if (isAssigning) changes.push({ bind: { role, name: user.name } });
    return applyChanges(changes, t("permissionGranted", { name: role, resource }), onChange);
  };
  const isComplete = role !== "" && roleError === undefined && resource !== "" && actions.length > 0;
  return (
    <FormDialog
      title={dialogTitle(target)}
      action={t(target.kind === "newRole" ? "create" : "grant")}
      isReady={isComplete && (warning === undefined || acknowledged === resource)}
      onDone={grant}
      onClose={onClose}
    >
      {target.kind !== "role" && (
        <Field
          label={t("role")}
          value={typedRole}
          onInput={setTypedRole}
          hint={user && t("grantRoleHint", { name: user.name })}
          error={roleError}
          isRequired
          isFirst
        />
      )}
      <ResourceFields form={form} onChange={setForm} />
      <CheckboxGroup
        label={t("permissionActions")}
        values={ACTIONS}
        named={(it) => t(`permissionAction_${it}`)}
        selected={actions}
        hint={t("permissionActionsHint")}
        onChange={setActions}
      />
      {resource !== "" && <Facts facts={[{ label: t("resource"), value: resource, isCode: true }]} />}
      {role === ANONYMOUS_ROLE && <Alert tone="warn">{t("grantAnonymousWarning")}</Alert>}
      {isAssigning && roleExists && <Alert>{t("grantAssignsRole", { name: user.name, role })}</Alert>}
      {otherMembers.length > 0 && (
        <p class="muted">{t("roleAffects", { names: formatList(otherMembers.map((it) => it.name)) })}</p>
      )}
      {warning !== undefined && (
        <>
          <Alert tone="warn">{warning}</Alert>
          <Checkbox
            label={t("grantAnyway")}
            isChecked={acknowledged === resource}
            onChange={(isChecked) => setAcknowledged(isChecked ? resource : "")}
          />
        </>
      )}
    </FormDialog>
  );
}
