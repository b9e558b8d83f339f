// The namespaces page: create, edit, mask, freeze and delete, with links to the policy and to a restore.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isAlreadyExists, isConflict } from "../../api/client.ts";
import { applyChanges, findConfigs, findAllConfigs, MAX_PAGE_SIZE } from "../../api/configs.ts";
import { getGrayReleases, stopGrayRelease } from "../../api/gray.ts";
import { planChanges } from "../../api/plan.ts";
import { getPolicy, policyKey } from "../../api/policy.ts";
import {
  createNamespace,
  editNamespace,
  type Counts,
  getCounts,
  listedConfigs,
  type Namespace,
  listNamespaces,
  removeNamespace,
} from "../../api/server.ts";
import { findServices } from "../../api/services.ts";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { useRejection } from "../../hooks/rejection.ts";
import { Badge } from "../../components/badge.tsx";
import { ConfirmDialog, FormDialog } from "../../components/dialog.tsx";
import { namespaceFact } from "../../components/facts.tsx";
import { Field } from "../../components/field.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { cachedNamespaces, hue, namespaceName, refreshNamespaces } from "../../components/namespace.tsx";
import { Page } from "../../components/page.tsx";
import { type RowAction, RowActions } from "../../components/row_actions.tsx";
import { showToast } from "../../components/toast.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { qualifiedName } from "../../selection.ts";
import { navigate, href, namespace, PUBLIC } from "../../router.ts";
import { formatNumber, t } from "../../i18n.ts";
import { changedSide } from "../../merge/conflict.ts";
import { can } from "../../permissions.ts";
import { RolloutsUnchecked, ServerWarnings } from "../config/findings.tsx";
import { FreezeDialog } from "../policy/freeze.tsx";
import { MaskingDialog, MaskingSwitch, useMaskedNamespaces } from "./masking.tsx";
import { SizeCell, UncreatedNamespaces } from "./uncreated_namespaces.tsx";

interface NamespaceDialogProps {
  /** Absent when creating a namespace. */
  target?: Namespace;
  onDone: () => void;
  onClose: () => void;
}

const MAX_ID_LENGTH = 64;
const MAX_TEXT_LENGTH = 256;

const lengthError = (text: string, n: number): string | undefined =>
  Array.from(text).length > n ? t("namespaceTextTooLong", { n }) : undefined;

function namespaceIdError(id: string): string | undefined {
  if (cachedNamespaces.value.some((it) => it.id === id)) return t("errorNamespaceExists");
  return /^[\w-]*$/.test(id) ? lengthError(id, MAX_ID_LENGTH) : t("namespaceIdRule");
}

/** Saves the fields that differ from `opened`. The route replaces both, so the others get their latest values. */
async function saveEdits(opened: Namespace, name: string, description: string): Promise<void> {
  const latest = (await listNamespaces()).find((it) => it.id === opened.id);
  // As in Nacos, editing a missing namespace would succeed.
  if (latest === undefined) throw new Error(t("errorNamespaceNotFound"));
  await editNamespace(
    opened.id,
    changedSide(opened.name, name, latest.name),
    changedSide(opened.description, description, latest.description),
  );
}

function NamespaceDialog({ target, onDone, onClose }: NamespaceDialogProps): JSX.Element {
  const [id, setId] = useState(target?.id ?? "");
  const [name, setName] = useState(target?.name ?? "");
  const [description, setDescription] = useState(target?.description ?? "");
  const rejection = useRejection({ id });
  const explain = (error: unknown) => {
    throw isAlreadyExists(error) ? rejection.reject("id", t("errorNamespaceExists")) : error;
  };
  const errors = {
    id: target === undefined ? namespaceIdError(id.trim()) : undefined,
    name: /[@#$%^&*]/.test(name) ? t("namespaceNameRule") : lengthError(name.trim(), MAX_TEXT_LENGTH),
    description: lengthError(description, MAX_TEXT_LENGTH),
  };
  const save = async () => {
    if (target === undefined) await createNamespace(id.trim(), name.trim(), description).catch(explain);
    else await saveEdits(target, name === target.name ? name : name.trim(), description);
    showToast(t(target === undefined ? "namespaceCreated" : "namespaceSaved", { name: name.trim() }));
    onDone();
  };
  return (
    <FormDialog
      title={target === undefined ? t("newNamespace") : t("editNamespace")}
      action={t(target === undefined ? "create" : "save")}
      facts={target === undefined ? [] : [{ label: t("namespaceId"), value: target.id, isCode: true }]}
      missing={[name.trim() === "" && t("name")]}
      isReady={Object.values(errors).every((it) => it === undefined)}
      onDone={save}
      onClose={onClose}
    >
      <Field label={t("name")} value={name} onInput={setName} error={errors.name} isRequired isFirst />
      {target === undefined && (
        <Field
          label={t("namespaceId")}
          value={id}
          onInput={setId}
          hint={t("namespaceIdHint")}
          error={errors.id ?? rejection.errorOf("id")}
        />
      )}
      <Field label={t("description")} value={description} onInput={setDescription} error={errors.description} />
    </FormDialog>
  );
}

/** Number of recently modified configs listed in the delete confirmation. */
const PREVIEW_ROWS = 10;

/**
 * Deletes a namespace's configs and gray releases, so that deleting the namespace leaves no hidden data.
 *
 * @param newest the latest modification time among the configs shown in the confirmation
 */
async function deleteAllConfigs({ id, configs }: Namespace, newest: number): Promise<void> {
  const all = await findAllConfigs({ namespace: id });
  // The confirmation does not cover configs written after it was shown.
  if (all.length > configs || all.some((it) => it.modified > newest)) throw new Error(t("removeNamespaceChanged"));
  for (let index = 0; index < all.length; index += MAX_PAGE_SIZE) {
    const rows = all.slice(index, index + MAX_PAGE_SIZE);
    await applyChanges(rows.map((row) => ({ key: row, live: row, desired: undefined })));
    for (const row of rows.filter((it) => it.hasGray)) {
      for (const release of await getGrayReleases(row)) await stopGrayRelease(release, "");
    }
  }
}

function DeleteDialog({ target, onDone, onClose }: NamespaceDialogProps & { target: Namespace }): JSX.Element {
  const [typed, setTyped] = useState("");
  const isEmpty = target.configs === 0;
  const first = useQuery((signal) => findConfigs({ namespace: target.id, sort: "time" }, 0, PREVIEW_ROWS, signal), []);
  const services = useQuery((signal) => findServices({ namespace: target.id }, 0, 1, signal), []);
  const serviceCount = services.data?.total ?? 0;
  // Names the rollouts that deleting the policy affects.
  const warnings = useQuery(async (signal) => {
    if (isEmpty || !(await getPolicy(target.id, signal)).exists) return undefined;
    const write = { key: policyKey(target.id), live: { md5: null }, desired: undefined };
    return (await planChanges([write], { endFreeze: true }, signal)).warnings;
  }, []);
  const remove = async () => {
    try {
      await deleteAllConfigs(target, first.data?.items[0]?.modified ?? 0);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("removeNamespaceChanged"), { cause }) : cause;
    }
    await removeNamespace(target.id);
    if (namespace.value === target.id) navigate(href("namespaces", { ns: PUBLIC }));
    showToast(t("namespaceDeleted", { name: target.name }));
    onDone();
  };
  return (
    <ConfirmDialog
      title={t("removeNamespace", { name: target.name })}
      action={t("remove")}
      facts={[
        namespaceFact(target.id),
        { label: t("overviewConfigs"), value: formatNumber(target.configs) },
        ...(serviceCount > 0 ? [{ label: t("overviewServices"), value: formatNumber(serviceCount) }] : []),
      ]}
      isDangerous
      isReady={isEmpty || (typed === target.id && first.data !== undefined && !warnings.isLoading)}
      onDone={remove}
      onClose={onClose}
    >
      {isEmpty ? (
        <p>{t("removeNamespaceEmpty")}</p>
      ) : (
        <>
          <ul class="names">
            {first.data?.items.map((it) => (
              <li key={qualifiedName(it)}>
                <span class="mono">{it.id}</span> <span class="muted">{it.group}</span>
              </li>
            ))}
            {target.configs > PREVIEW_ROWS && <li class="muted">…</li>}
          </ul>
          <p>{t("removeNamespaceConfigs")}</p>
          <ServerWarnings warnings={warnings.data} />
          {warnings.error !== undefined && <RolloutsUnchecked error={warnings.error} />}
          <Field label={t("removeNamespaceConfirm", { id: target.id })} value={typed} onInput={setTyped} isFirst />
        </>
      )}
      {serviceCount > 0 && <p>{t("removeNamespaceServices")}</p>}
    </ConfirmDialog>
  );
}

type OpenDialog =
  | { kind: "new" }
  | { kind: "edit" | "remove" | "freeze"; target: Namespace }
  | { kind: "masking"; target: Namespace; isOn: boolean };

interface NamespaceRowProps {
  item: Namespace;
  /** `undefined` until they are loaded. */
  counts: Counts["namespaces"][number] | undefined;
  /** `undefined` until it is loaded. */
  isMasked: boolean | undefined;
  onOpen: (dialog: OpenDialog) => void;
}

function NamespaceRow({ item, counts, isMasked, onOpen }: NamespaceRowProps): JSX.Element {
  const { id, name, description } = item;
  const isPublic = id === PUBLIC;
  const actions: RowAction[] = [
    writeAction({
      label: t("edit"),
      onSelect: () => onOpen({ kind: "edit", target: item }),
      isHidden: isPublic || !can("a", { namespace: id }),
    }),
    { label: t("policy"), to: href("policy", { ns: id }), isHidden: !can("m", { namespace: id, kind: "configs" }) },
    writeAction({
      label: t("freezeAction"),
      onSelect: () => onOpen({ kind: "freeze", target: item }),
      isHidden: !can("a", { namespace: id, kind: "configs" }),
    }),
    writeAction({
      label: t("maskingAction"),
      onSelect: () => onOpen({ kind: "masking", target: item, isOn: isMasked ?? true }),
      isHidden: !can("a", { namespace: id, kind: "configs" }),
    }),
    {
      label: t("restoreToTime"),
      to: href("restore", { ns: id }),
      isHidden: !can("r", { namespace: id, kind: "configs" }) || !can("w", { namespace: id, kind: "configs" }),
    },
    {
      label: t("namespaceCompare", { name: namespaceName(namespace.value) }),
      to: href("compare", { with: id }),
      isHidden: id === namespace.value || !can("r", { namespace: id, kind: "configs" }),
    },
    writeAction({
      label: t("remove"),
      onSelect: () => onOpen({ kind: "remove", target: item }),
      isDanger: true,
      isHidden: isPublic || !can("w", { area: "namespaces" }),
    }),
  ];
  return (
    <tr>
      <td>
        <a class="name-link" href={href("configs", { ns: id })} style={{ "--hue": hue(id) }}>
          <span class="swatch" />
          {name}
        </a>
        {isPublic && <Badge>{t("namespaceDefault")}</Badge>}
      </td>
      <td class="mono" data-label={t("namespaceId")}>
        {id}
      </td>
      <td data-label={t("overviewConfigs")}>
        {can("m", { namespace: id, kind: "configs" }) ? formatNumber(listedConfigs(counts ?? item)) : "–"}
      </td>
      <SizeCell bytes={counts?.bytes} />
      <td data-label={t("masking")}>
        {isMasked !== undefined && (
          <MaskingSwitch
            namespace={id}
            isOn={isMasked}
            onToggle={() => onOpen({ kind: "masking", target: item, isOn: !isMasked })}
          />
        )}
      </td>
      <td class="grow muted">{isPublic ? t("namespacePublicText") : description}</td>
      <td class="actions">
        <RowActions
          name={name}
          actions={actions}
          inline={actions.slice(0, 2).filter((it) => it.isHidden !== true).length}
        />
      </td>
    </tr>
  );
}

const COLUMNS = ["name", "namespaceId", "overviewConfigs", "dataSize", "masking", "description", "actions"] as const;

export function NamespacesPage(): JSX.Element {
  const query = useQuery(listNamespaces, []);
  useServerEvents(query.refetch, ({ configs, again }) => configs.length > 0 || again.length > 0);
  const counts = useQuery(getCounts, [query.data]).data?.namespaces ?? [];
  const countsById = new Map(counts.map((it) => [it.id, it]));
  const masked = useMaskedNamespaces();
  const [dialog, setDialog] = useState<OpenDialog | undefined>(undefined);
  const close = () => setDialog(undefined);
  const done = () => {
    query.refetch();
    refreshNamespaces();
  };
  return (
    <Page
      title={t("navNamespaces")}
      description={t("namespacesDescription")}
      actions={
        can("w", { area: "namespaces" }) && (
          <WriteButton
            label={t("newNamespace")}
            icon="plus"
            variant="primary"
            onClick={() => setDialog({ kind: "new" })}
          />
        )
      }
    >
      <LoadState query={query}>
        {(all) => (
          <table aria-label={t("navNamespaces")}>
            <thead>
              <tr>
                {COLUMNS.map((it) => (
                  <th key={it}>{t(it)}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {all.map((it) => (
                <NamespaceRow
                  key={it.id}
                  item={it}
                  counts={countsById.get(it.id)}
                  isMasked={masked?.includes(it.id)}
                  onOpen={setDialog}
                />
              ))}
            </tbody>
          </table>
        )}
      </LoadState>
      <UncreatedNamespaces counts={counts} />
      {dialog?.kind === "new" && <NamespaceDialog onDone={done} onClose={close} />}
      {dialog?.kind === "edit" && <NamespaceDialog target={dialog.target} onDone={done} onClose={close} />}
      {dialog?.kind === "freeze" && <FreezeDialog namespace={dialog.target.id} onClose={close} />}
      {dialog?.kind === "masking" && <MaskingDialog namespace={dialog.target.id} isOn={dialog.isOn} onClose={close} />}
      {dialog?.kind === "remove" && <DeleteDialog target={dialog.target} onDone={done} onClose={close} />}
    </Page>
  );
}
