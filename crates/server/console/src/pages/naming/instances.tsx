// The instances of a service, and what an operator says of one or several of them.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { type Instance, instancesOf, type Said, type ServiceKey, setInstances } from "../../api/services.ts";
import type { Found } from "../../api/configs.ts";
import { type Answer, useTurns } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Told } from "../../components/field.tsx";
import { Filters } from "../../components/filters.tsx";
import { Pick } from "../../components/virtual_table.tsx";
import { Shown, tell } from "../../components/load_state.tsx";
import { say } from "../../i18n.ts";
import { Edit } from "./edit_instances.tsx";

const addressOf = ({ ip, port }: Instance): string => (ip.includes(":") ? `[${ip}]:${port}` : `${ip}:${port}`);
const idOf = (it: Instance): string => `${it.cluster} ${addressOf(it)}`;

/** Whether clients are given it. */
const isGiven = ({ isEnabled, isHealthy, weight }: Instance): boolean => isEnabled && isHealthy && weight > 0;

/** Whether clients would be given nothing that is healthy without them, as things are at this moment. */
async function areLast(of: ServiceKey, instances: Instance[]): Promise<boolean> {
  const { total, items } = await instancesOf(of, "");
  const taken = new Set(instances.map(idOf));
  const given = items.filter(isGiven);
  // The unhealthy come first: where there are more than are told, some of them are well.
  return total === items.length && given.length > 0 && given.every((it) => taken.has(idOf(it)));
}

function Metadata({ of }: { of: Record<string, string> }): JSX.Element {
  return (
    <>
      {Object.entries(of).map(([name, value]) => (
        <span key={name} class="tag">
          {name}={value}
        </span>
      ))}
    </>
  );
}

interface ListProps {
  of: ServiceKey;
  all: Instance[];
  answer: Answer<Found<Instance>>;
  mayWrite: boolean;
}

function List({ of, all, answer, mayWrite }: ListProps): JSX.Element {
  const [edited, setEdited] = useState<Instance[]>([]);
  const [questioned, question] = useState<{ instances: Instance[]; said: Said } | undefined>(undefined);
  const [picked, setPicked] = useState<ReadonlySet<string>>(new Set());
  const { isBusy, act } = useTurns(answer);
  const chosen = all.filter((it) => picked.has(idOf(it)));
  const set = async (instances: Instance[], said: Said) => {
    await setInstances(of, instances, said);
    answer.again();
    tell(say("saved"));
  };
  /** Asks before clients are left with nothing. */
  const setSafely = async (instances: Instance[], said: Said) => {
    const isTaken = said.isEnabled === false || said.weight === 0;
    if (!isTaken || !(await areLast(of, instances))) return set(instances, said);
    question({ instances, said });
    answer.again();
  };
  const enable = (event: MouseEvent, instances: Instance[], isEnabled: boolean) =>
    act(event, () => setSafely(instances, { isEnabled }));
  const toggle = (id: string) => {
    const next = new Set(picked);
    if (!next.delete(id)) next.add(id);
    setPicked(next);
  };
  const hasAll = chosen.length === all.length;
  const row = (it: Instance) => (
    <tr key={idOf(it)} class={it.isEnabled ? "" : "off"}>
      {mayWrite && (
        <td class="pick">
          <Pick name={addressOf(it)} isPicked={picked.has(idOf(it))} onToggle={() => toggle(idOf(it))} />
        </td>
      )}
      <td class="mono">{addressOf(it)}</td>
      <td>
        <span class={it.isHealthy ? "dot good" : "dot bad"}>{say(it.isHealthy ? "healthy" : "unhealthy")}</span>
        {!it.isEnabled && <span class="mark late">{say("disabled")}</span>}
      </td>
      <td data-label={say("weight")}>{it.weight}</td>
      <td data-label={say("inCluster")}>{it.cluster}</td>
      <td data-label={say("kind")} class="soft">
        {say(it.isEphemeral ? "ephemeral" : "persistent")}
      </td>
      <td class="grows">
        <Metadata of={it.metadata} />
      </td>
      {mayWrite && (
        <td class="acts">
          <button
            type="button"
            class="quiet"
            aria-disabled={isBusy}
            onClick={(event) => enable(event, [it], !it.isEnabled)}
          >
            {say(it.isEnabled ? "disable" : "enable")}
          </button>
          <button type="button" class="quiet" onClick={() => setEdited([it])}>
            {say("edit")}
          </button>
        </td>
      )}
    </tr>
  );
  return (
    <>
      {chosen.length > 0 && (
        <div class="picked">
          <b role="status">{say("picked", { n: chosen.length })}</b>
          {([true, false] as const).map((isEnabled) => (
            <button
              key={String(isEnabled)}
              type="button"
              class="button"
              aria-disabled={isBusy}
              onClick={(event) => enable(event, chosen, isEnabled)}
            >
              {say(isEnabled ? "enable" : "disable")}
            </button>
          ))}
          <button type="button" class="button" onClick={() => setEdited(chosen)}>
            {say("edit")}
          </button>
        </div>
      )}
      <table class="instances">
        <thead>
          <tr>
            {mayWrite && (
              <th class="pick">
                <Pick name={say("pickAll")} isPicked={hasAll} onToggle={() => setPicked(new Set(hasAll ? [] : all.map(idOf)))} />
              </th>
            )}
            {(["address", "state", "weight", "inCluster", "kind", "metadata"] as const).map((it) => (
              <th key={it}>{say(it)}</th>
            ))}
            {mayWrite && <th>{say("actions")}</th>}
          </tr>
        </thead>
        <tbody>{all.map(row)}</tbody>
      </table>
      {edited.length > 0 && (
        <Edit
          of={edited}
          title={edited.map(addressOf).join(", ")}
          onSave={(said) => setSafely(edited, said)}
          onClose={() => setEdited([])}
        />
      )}
      {questioned !== undefined && (
        <Asked
          title={say(questioned.said.isEnabled === false ? "disable" : "edit")}
          action={say(questioned.said.isEnabled === false ? "disable" : "save")}
          isDangerous
          onDone={() => set(questioned.instances, questioned.said)}
          onClose={() => question(undefined)}
        >
          <p>{say("lastHealthy", { name: questioned.instances.filter(isGiven).map(addressOf).join(", ") })}</p>
        </Asked>
      )}
    </>
  );
}

export function Instances({ of, answer, mayWrite }: Omit<ListProps, "all">): JSX.Element {
  return (
    <Shown of={answer}>
      {({ total, items }) => (
        <div class="sheet">
          {total > items.length && (
            <p class="warning">
              {say("count", { n: total })} · {say("firstOnes", { n: items.length })}
            </p>
          )}
          <Filters fields={[{ name: "address", label: say("address") }]} />
          {items.length === 0 ? <Told text={say("noInstances")} /> : <List of={of} all={items} answer={answer} mayWrite={mayWrite} />}
        </div>
      )}
    </Shown>
  );
}
