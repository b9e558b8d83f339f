// The namespaces page: create, rename and delete.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { applyChanges, findConfigs, findAllConfigs, MAX_PAGE_SIZE } from "../../api/configs.ts";
import { stopGrayRelease } from "../../api/gray.ts";
import { missingPermissionMessage } from "../../api/forbidden.ts";
import { createNamespace, editNamespace, type Namespace, listNamespaces, removeNamespace } from "../../api/server.ts";
import { findServices } from "../../api/services.ts";
import { useQuery, useServerEvents } from "../../hooks/query.ts";
import { FormDialog } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { hue, refreshNamespaces } from "../../components/namespace.tsx";
import { qualifiedName } from "../../selection.ts";
import { navigate, href, namespace, PUBLIC } from "../../router.ts";
import { formatNumber, t } from "../../i18n.ts";
import { usePermissions } from "../access/permissions.tsx";

interface FormProps {
  /** Absent when creating a namespace. */
  target?: Namespace;
  onDone: () => void;
  onClose: () => void;
}

function Form({ target, onDone, onClose }: FormProps): JSX.Element {
  const [id, setId] = useState(target?.id ?? "");
  const [name, setName] = useState(target?.name ?? "");
  const [description, setDescription] = useState(target?.description ?? "");
  const save = async () => {
    if (target === undefined) await createNamespace(id.trim(), name.trim(), description);
    else await editNamespace(target.id, name.trim(), description);
    onDone();
  };
  return (
    <FormDialog
      title={target === undefined ? t("newNamespace") : t("rename")}
      action={t(target === undefined ? "create" : "save")}
      isReady={name.trim() !== ""}
      onDone={save}
      onClose={onClose}
    >
      <Field label={t("name")} value={name} onInput={setName} isRequired isFirst />
      {target === undefined && <Field label={t("namespaceId")} value={id} onInput={setId} hint={t("idHint")} />}
      <Field label={t("description")} value={description} onInput={setDescription} />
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
  if (all.length > configs || all.some((it) => it.modified > newest)) throw new Error(t("removeStopped"));
  for (let index = 0; index < all.length; index += MAX_PAGE_SIZE) {
    const rows = all.slice(index, index + MAX_PAGE_SIZE);
    await applyChanges(rows.map((row) => ({ key: row, live: row, wanted: undefined })));
    for (const row of rows.filter((it) => it.hasGray)) await stopGrayRelease(row);
  }
}

function Remove({ target, onDone, onClose }: FormProps & { target: Namespace }): JSX.Element {
  const [typed, setTyped] = useState("");
  const isEmpty = target.configs === 0;
  const first = useQuery((signal) => findConfigs({ namespace: target.id, sort: "time" }, 0, PREVIEW_ROWS, signal), []);
  const services = useQuery((signal) => findServices({ namespace: target.id }, 0, 1, signal), []);
  const serviceCount = services.data?.total ?? 0;
  const remove = async () => {
    try {
      await deleteAllConfigs(target, first.data?.items[0]?.modified ?? 0);
    } catch (cause) {
      throw isConflict(cause) ? new Error(t("removeStopped"), { cause }) : cause;
    }
    await removeNamespace(target.id);
    if (namespace.value === target.id) navigate(href("namespaces", { ns: PUBLIC }));
    onDone();
  };
  return (
    <FormDialog
      title={t("removeNamespace", { name: target.name })}
      action={t("remove")}
      isDangerous
      isReady={isEmpty || (typed === target.id && first.data !== undefined)}
      onDone={remove}
      onClose={onClose}
    >
      {isEmpty ? (
        <p>{t("removeEmpty")}</p>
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
          <p>{t("removeManyDetail")}</p>
          <Field
            label={t("removeFull", { n: target.configs, id: target.id })}
            value={typed}
            onInput={setTyped}
            isFirst
          />
        </>
      )}
      {serviceCount > 0 && <p>{t("removeServices", { n: serviceCount })}</p>}
    </FormDialog>
  );
}

export function NamespacesPage(): JSX.Element {
  const query = useQuery(listNamespaces, []);
  useServerEvents(query.refetch, ({ configs, again }) => configs.length > 0 || again.length > 0);
  const [open, setOpen] = useState<{ kind: "new" | "edit" | "remove"; target?: Namespace } | undefined>(undefined);
  const permissions = usePermissions();
  const mayCreate = permissions.data?.areas["namespaces"]?.includes("w") !== false;
  const mayEdit = (id: string) => permissions.data?.namespaces[id]?.includes("a") !== false;
  const other = query.data?.find((it) => it.id !== namespace.value);
  const close = () => setOpen(undefined);
  const done = () => {
    query.refetch();
    refreshNamespaces();
  };
  const deniedReason = mayCreate ? undefined : missingPermissionMessage("w", "cluster/namespaces");
  const row = (it: Namespace) => (
    <tr key={it.id}>
      <td>
        <a class="name-link" href={href("configs", { ns: it.id })} style={{ "--hue": hue(it.id) }}>
          <span class="swatch" />
          {it.name}
        </a>
      </td>
      <td class="mono">{it.id}</td>
      <td data-label={t("configurations")}>{formatNumber(it.configs)}</td>
      <td class="grow muted">{it.description}</td>
      <td class="actions">
        {it.id !== PUBLIC && (
          <>
            <button
              type="button"
              class="quiet"
              disabled={!mayEdit(it.id)}
              title={mayEdit(it.id) ? undefined : missingPermissionMessage("a", `${it.id}:*:*`)}
              onClick={() => setOpen({ kind: "edit", target: it })}
            >
              {t("rename")}
            </button>
            <button
              type="button"
              class="quiet"
              disabled={!mayCreate}
              title={deniedReason}
              onClick={() => setOpen({ kind: "remove", target: it })}
            >
              {t("remove")}
            </button>
          </>
        )}
      </td>
    </tr>
  );
  return (
    <section class="sheet">
      <header>
        <h1>{t("namespaces")}</h1>
        <div class="actions">
          {other !== undefined && (
            <a class="button" href={href("compare", { with: other.id })}>
              {t("compareShort")}
            </a>
          )}
          <button
            type="button"
            class="button primary"
            disabled={!mayCreate}
            title={deniedReason}
            onClick={() => setOpen({ kind: "new" })}
          >
            <Icon name="plus" />
            {t("newNamespace")}
          </button>
        </div>
      </header>
      <LoadState query={query}>
        {(all) => (
          <table>
            <thead>
              <tr>
                {(["name", "namespaceId", "configurations", "description", "actions"] as const).map((it) => (
                  <th key={it}>{t(it)}</th>
                ))}
              </tr>
            </thead>
            <tbody>{all.map(row)}</tbody>
          </table>
        )}
      </LoadState>
      {open?.kind === "new" && <Form onDone={done} onClose={close} />}
      {open?.kind === "edit" && open.target !== undefined && (
        <Form target={open.target} onDone={done} onClose={close} />
      )}
      {open?.kind === "remove" && open.target !== undefined && (
        <Remove target={open.target} onDone={done} onClose={close} />
      )}
    </section>
  );
}
