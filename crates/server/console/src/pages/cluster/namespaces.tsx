// Namespaces: made, renamed, and deleted with a warning of what goes with them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { isConflict } from "../../api/client.ts";
import { change, find, findAll, MOST } from "../../api/configs.ts";
import { endGray } from "../../api/gray.ts";
import { lacks } from "../../api/forbidden.ts";
import { createNamespace, editNamespace, type Namespace, namespaces, removeNamespace } from "../../api/server.ts";
import { findServices } from "../../api/services.ts";
import { useAnswer, useNews } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Field } from "../../components/field.tsx";
import { Icon } from "../../components/icon.tsx";
import { Shown } from "../../components/load_state.tsx";
import { hue, refreshNamespaces } from "../../components/namespace_switcher.tsx";
import { nameOf } from "../../selection.ts";
import { go, href, namespace, PUBLIC } from "../../router.ts";
import { count, say } from "../../i18n.ts";
import { useRights } from "../access/permissions.tsx";

interface FormProps {
  /** `undefined` for one that is made. */
  of?: Namespace;
  onDone: () => void;
  onClose: () => void;
}

function Form({ of, onDone, onClose }: FormProps): JSX.Element {
  const [id, setId] = useState(of?.id ?? "");
  const [name, setName] = useState(of?.name ?? "");
  const [description, setDescription] = useState(of?.description ?? "");
  const save = async () => {
    if (of === undefined) await createNamespace(id.trim(), name.trim(), description);
    else await editNamespace(of.id, name.trim(), description);
    onDone();
  };
  return (
    <Asked
      title={of === undefined ? say("newNamespace") : say("rename")}
      action={say(of === undefined ? "create" : "save")}
      isReady={name.trim() !== ""}
      onDone={save}
      onClose={onClose}
    >
      <Field label={say("name")} value={name} onInput={setName} isRequired isFirst />
      {of === undefined && <Field label={say("namespaceId")} value={id} onInput={setId} hint={say("idHint")} />}
      <Field label={say("description")} value={description} onInput={setDescription} />
    </Asked>
  );
}

/** Shown of what goes with it: what was written last. */
const FIRST = 10;

/**
 * Deletes all that is in it: the name alone would leave that behind, where nobody sees it.
 *
 * @param newest when the last of what was seen in it was written
 */
async function empty({ id, configs }: Namespace, newest: number): Promise<void> {
  const all = await findAll({ namespace: id });
  // Nobody was asked about what came since.
  if (all.length > configs || all.some((it) => it.modified > newest)) throw new Error(say("removeStopped"));
  for (let at = 0; at < all.length; at += MOST) {
    const rows = all.slice(at, at + MOST);
    await change(rows.map((row) => ({ key: row, live: row, wanted: undefined })));
    for (const row of rows.filter((it) => it.hasGray)) await endGray(row);
  }
}

function Remove({ of, onDone, onClose }: FormProps & { of: Namespace }): JSX.Element {
  const [typed, setTyped] = useState("");
  const isEmpty = of.configs === 0;
  const first = useAnswer((signal) => find({ namespace: of.id, sort: "time" }, 0, FIRST, signal), []);
  const services = useAnswer((signal) => findServices({ namespace: of.id }, 0, 1, signal), []);
  const served = services.data?.total ?? 0;
  const remove = async () => {
    try {
      await empty(of, first.data?.items[0]?.modified ?? 0);
    } catch (why) {
      throw isConflict(why) ? new Error(say("removeStopped"), { cause: why }) : why;
    }
    await removeNamespace(of.id);
    if (namespace.value === of.id) go(href("namespaces", { ns: PUBLIC }));
    onDone();
  };
  return (
    <Asked
      title={say("removeNamespace", { name: of.name })}
      action={say("remove")}
      isDangerous
      isReady={isEmpty || (typed === of.id && first.data !== undefined)}
      onDone={remove}
      onClose={onClose}
    >
      {isEmpty ? (
        <p>{say("removeEmpty")}</p>
      ) : (
        <>
          <ul class="names">
            {first.data?.items.map((it) => (
              <li key={nameOf(it)}>
                <span class="mono">{it.id}</span> <span class="soft">{it.group}</span>
              </li>
            ))}
            {of.configs > FIRST && <li class="soft">…</li>}
          </ul>
          <p>{say("removeManyTells")}</p>
          <Field label={say("removeFull", { n: of.configs, id: of.id })} value={typed} onInput={setTyped} isFirst />
        </>
      )}
      {served > 0 && <p>{say("removeServices", { n: served })}</p>}
    </Asked>
  );
}

export function NamespacesPage(): JSX.Element {
  const answer = useAnswer(namespaces, []);
  useNews(answer.again, ({ configs, again }) => configs.length > 0 || again.length > 0);
  const [open, setOpen] = useState<{ what: "new" | "edit" | "remove"; of?: Namespace } | undefined>(undefined);
  const rights = useRights();
  const mayMake = rights.data?.areas["namespaces"]?.includes("w") !== false;
  const mayEdit = (id: string) => rights.data?.namespaces[id]?.includes("a") !== false;
  const other = answer.data?.find((it) => it.id !== namespace.value);
  const close = () => setOpen(undefined);
  const done = () => {
    answer.again();
    refreshNamespaces();
  };
  const whyNot = mayMake ? undefined : lacks("w", "cluster/namespaces");
  const row = (it: Namespace) => (
    <tr key={it.id}>
      <td>
        <a class="named" href={href("configs", { ns: it.id })} style={{ "--hue": hue(it.id) }}>
          <span class="swatch" />
          {it.name}
        </a>
      </td>
      <td class="mono">{it.id}</td>
      <td data-label={say("configurations")}>{count(it.configs)}</td>
      <td class="grows soft">{it.description}</td>
      <td class="acts">
        {it.id !== PUBLIC && (
          <>
            <button
              type="button"
              class="quiet"
              disabled={!mayEdit(it.id)}
              title={mayEdit(it.id) ? undefined : lacks("a", `${it.id}:*:*`)}
              onClick={() => setOpen({ what: "edit", of: it })}
            >
              {say("rename")}
            </button>
            <button
              type="button"
              class="quiet"
              disabled={!mayMake}
              title={whyNot}
              onClick={() => setOpen({ what: "remove", of: it })}
            >
              {say("remove")}
            </button>
          </>
        )}
      </td>
    </tr>
  );
  return (
    <section class="sheet">
      <header>
        <h1>{say("namespaces")}</h1>
        <div class="acts">
          {other !== undefined && (
            <a class="button" href={href("compare", { with: other.id })}>
              {say("compareShort")}
            </a>
          )}
          <button type="button" class="button main" disabled={!mayMake} title={whyNot} onClick={() => setOpen({ what: "new" })}>
            <Icon name="plus" />
            {say("newNamespace")}
          </button>
        </div>
      </header>
      <Shown of={answer}>
        {(all) => (
          <table>
            <thead>
              <tr>
                {(["name", "namespaceId", "configurations", "description", "actions"] as const).map((it) => (
                  <th key={it}>{say(it)}</th>
                ))}
              </tr>
            </thead>
            <tbody>{all.map(row)}</tbody>
          </table>
        )}
      </Shown>
      {open?.what === "new" && <Form onDone={done} onClose={close} />}
      {open?.what === "edit" && open.of !== undefined && <Form of={open.of} onDone={done} onClose={close} />}
      {open?.what === "remove" && open.of !== undefined && <Remove of={open.of} onDone={done} onClose={close} />}
    </section>
  );
}
