// The permission builder: a dialog that grants a permission to a new or an existing role.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type AccessChange, ADMIN_ROLE, ANONYMOUS_ROLE, type User } from "../../api/access.ts";
import { hasErrorCode } from "../../api/client.ts";
import { Alert } from "../../components/alert.tsx";
import { Checkbox, CheckboxGroup } from "../../components/checkbox.tsx";
import { FormDialog } from "../../components/dialog.tsx";
import { Facts } from "../../components/facts.tsx";
import { Field, SelectField } from "../../components/field.tsx";
import { cachedNamespaces, namespaceTitle } from "../../components/namespace.tsx";
import { useRejection } from "../../hooks/rejection.ts";
import { formatList, type MessageKey, t } from "../../i18n.ts";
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

/** The server accepts no resource with the syntax of a regular expression. */
const REGEX_SYNTAX = /[()[\]{}+?^$|\\]/;

/** Returns the text fields that the type of resource has, each with its label and error. */
function textFields(form: ResourceForm) {
  const { type } = form;
  const field = (name: "group" | "name" | "custom", label: MessageKey, isKeyPart = false) => {
    const text = form[name].trim();
    const isInvalid = REGEX_SYNTAX.test(text) || (isKeyPart && /[\s,，/]/.test(text));
    return { name, label: t(label), isEmpty: text === "", error: isInvalid ? t("onePatternRule") : undefined };
  };
  const group = field("group", "group", true);
  return {
    all: [group],
    config: [group, field("name", "dataId", true)],
    naming: [group, field("name", "serviceName")],
    ai: [field("name", "resourceAiName")],
    lock: [field("name", "lockName")],
    cluster: [],
    custom: [field("custom", "resourcePattern")],
  }[type];
}

const isNamespaced = ({ type }: ResourceForm): boolean => ["all", "config", "naming", "ai"].includes(type);

interface ResourceFieldsProps {
  form: ResourceForm;
  /** Why the server has rejected a custom pattern. */
  patternError: string | undefined;
  onChange: (form: ResourceForm) => void;
}

function ResourceFields({ form, patternError, onChange }: ResourceFieldsProps): JSX.Element {
  const { type } = form;
  const set = (field: "namespace" | "group" | "name" | "custom") => (value: string) =>
    onChange({ ...form, [field]: value });
  const toType = (value: string) => RESOURCE_TYPES.find((it) => it === value) ?? type;
  const toArea = (value: string) => AREAS.find((it) => it === value) ?? form.area;
  const types = RESOURCE_TYPES.filter((it) => it !== "ai" || me.value?.aiRegistry === true);
  return (
    <>
      <SelectField
        label={t("resourceType")}
        value={type}
        values={types}
        named={(value) => t(`resourceType_${toType(value)}`)}
        onChange={(value) => onChange({ ...form, type: toType(value) })}
      />
      {isNamespaced(form) && (
        <SelectField
          label={t("namespace")}
          value={form.namespace}
          values={[...cachedNamespaces.value.map((it) => it.id), "*"]}
          named={namespaceOption}
          onChange={set("namespace")}
        />
      )}
      {type !== "cluster" && (
        <div class="field-row">
          {textFields(form).map(({ name, label, error }) => (
            <Field
              key={name}
              label={label}
              value={form[name]}
              onInput={set(name)}
              hint={t(name === "custom" ? "resourceHint" : "resourceWildcardHint")}
              error={error ?? patternError}
            />
          ))}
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
  const storedRole = access.roles.find((it) => it.name === role);
  const roleExists = storedRole !== undefined;
  const roleError =
    target.kind === "newRole" && roleExists ? t("roleExists", { name: role }) : nameError(role, [ADMIN_ROLE]);
  const fields = textFields(form);
  const isMisplaced = resource.startsWith("cluster/") && actions.some((it) => it === "v" || it === "m");
  const allActions = [...actions, ...(storedRole?.permissions.map((it) => it.action) ?? [])].join("");
  const onlyReviews = actions.includes("v") && !/[rm]/.test(allActions);
  const rejection = useRejection({ resource });
  const explain = (error: unknown) => {
    const isPattern = form.type === "custom" && hasErrorCode(error, "invalid_request");
    throw isPattern ? rejection.reject("resource", t("resourceInvalid", { format: t("resourceHint") })) : error;
  };
  const warning = namespaceWarning(resource, cachedNamespaces.value);
  const isAssigning = user !== undefined && !user.roles.includes(role);
  const otherMembers = [...access.users, ...access.issuers].filter(
    (it) => it.roles.includes(role) && it.name !== user?.name,
  );
  const grant = () => {
    const changes: AccessChange[] = [{ grant: { role, resource, action: actions.join("") } }];
    if (isAssigning) changes.push({ bind: { role, name: user.name } });
    return applyChanges(changes, t("permissionGranted", { name: role, resource }), onChange).catch(explain);
  };
  const isValid = roleError === undefined && !isMisplaced && fields.every((it) => it.error === undefined);
  return (
    <FormDialog
      title={dialogTitle(target)}
      action={t(target.kind === "newRole" ? "create" : "grant")}
      missing={[
        role === "" && t("role"),
        isNamespaced(form) && form.namespace === "" && t("namespace"),
        ...fields.map((it) => it.isEmpty && it.label),
        actions.length === 0 && t("permissionActions"),
      ]}
      isReady={isValid && (warning === undefined || acknowledged === resource)}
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
      <ResourceFields form={form} patternError={rejection.errorOf("resource")} onChange={setForm} />
      <CheckboxGroup
        label={t("permissionActions")}
        values={ACTIONS}
        named={(it) => t(`permissionAction_${it}`)}
        selected={actions}
        hint={t(onlyReviews ? "permissionReviewHint" : "permissionActionsHint")}
        error={isMisplaced ? t("permissionClusterActions") : undefined}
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
