// One text, looked for in the names and contents of all namespaces, or of one.

import type { JSX } from "preact";

import { LINES, type Match, search } from "../api/search.ts";
import { findServices, type ServiceRow } from "../api/services.ts";
import { useAnswer, useBatches } from "../hooks/query.ts";
import { Told } from "../components/field.tsx";
import { Filters } from "../components/filters.tsx";
import { Shown } from "../components/load_state.tsx";
import { hue } from "../components/namespace_switcher.tsx";
import { asked, href, namespace, refine } from "../router.ts";
import { say } from "../i18n.ts";

const SERVICES = 20;

/** Addresses, and how they begin. */
const ADDRESS = /^\d{1,3}(\.\d{0,3}){1,3}(:\d*)?$|^[\da-f]*:[\da-f:]+$/i;

const addressIn = (text: string): string | undefined => (ADDRESS.test(text) ? text : undefined);

async function services(text: string, ns: string | undefined, signal: AbortSignal): Promise<ServiceRow[]> {
  if (text === "") return [];
  const address = addressIn(text);
  const by = address === undefined ? { name: text } : { address };
  return (await findServices({ namespace: ns, ...by }, 0, SERVICES, signal)).items;
}

interface PlaceProps {
  namespace: string;
  group: string;
  name: string;
  isService?: boolean;
  to: string;
}

function Place({ namespace: ns, group, name, isService = false, to }: PlaceProps): JSX.Element {
  return (
    <a class="found" href={to} style={{ "--hue": hue(ns) }}>
      <span class="swatch" />
      <span class="mono">{name}</span>
      <span class="soft">
        {ns} · {group}
        {isService && ` · ${say("service")}`}
      </span>
    </a>
  );
}

function Line({ of }: { of: Match }): JSX.Element {
  const { namespace: ns, group, dataId, line, column, before, match, after, isCut } = of;
  return (
    <a class="line" href={href("config", { ns, group, id: dataId, line: String(line) })}>
      <span class="soft">{line}</span>
      <code>
        {before.length < column - 1 ? "…" : ""}
        {before.trimStart()}
        <mark>{match}</mark>
        {after}
        {isCut ? "…" : ""}
      </code>
    </a>
  );
}

/** What was found of one configuration stands together. */
function Configs({ all }: { all: Match[] }): JSX.Element {
  const found = Map.groupBy(all, (it) => JSON.stringify([it.namespace, it.group, it.dataId]));
  return (
    <>
      {[...found].map(([key, [first, ...more]]) => {
        if (first === undefined) return null;
        const { namespace: ns, group, dataId } = first;
        const lines = [first, ...more].filter((it) => it.line !== null);
        const next = lines[LINES];
        return (
          <li key={key}>
            <Place namespace={ns} group={group} name={dataId} to={href("config", { ns, group, id: dataId })} />
            {lines.slice(0, LINES).map((it) => (
              <Line key={it.line} of={it} />
            ))}
            {next !== undefined && (
              <a class="line" href={href("config", { ns, group, id: dataId, line: String(next.line) })}>
                <span class="soft" />
                <span class="soft">{say("moreLines")}</span>
              </a>
            )}
          </li>
        );
      })}
    </>
  );
}

export function SearchPage(): JSX.Element {
  const text = asked("q");
  const isHere = asked("here") !== "";
  const ns = isHere ? namespace.value : undefined;
  const configs = useBatches(
    (after, signal) => (text === "" ? Promise.resolve({ items: [], next: null }) : search(text, ns, after, signal)),
    (it) => JSON.stringify([it.namespace, it.group, it.dataId, it.line]),
    [text, ns],
  );
  const named = useAnswer((signal) => services(text, ns, signal), [text, ns]);
  const { data = [], more } = configs;
  const isDone = !configs.isLoading && !named.isLoading;
  const isNothing = isDone && text !== "" && data.length === 0 && named.data?.length === 0;
  return (
    <section class="search">
      <h1 class="hidden">{say("search")}</h1>
      <Filters fields={[{ name: "q", label: say("searchAll") }]} hasFocus />
      <label class="check">
        <input type="checkbox" checked={isHere} onChange={() => refine({ here: isHere ? "" : "1" })} />
        {say("onlyIn", { name: namespace.value })}
      </label>
      <ul aria-busy={!isDone}>
        {named.data?.map(({ namespace: of, group, name }) => (
          <li key={`${of} ${group} ${name}`}>
            <Place
              namespace={of}
              group={group}
              name={name}
              isService
              to={href("service", { ns: of, group, name, address: addressIn(text) })}
            />
          </li>
        ))}
        <Shown of={configs}>{(all) => <Configs all={all} />}</Shown>
      </ul>
      {isNothing && <Told text={say("nothingFound")} />}
      {!isDone && data.length > 0 && (
        <p class="soft" role="status">
          {say("loading")}
        </p>
      )}
      {isDone && more !== undefined && (
        <button type="button" class="button" onClick={more}>
          {say("more")}
        </button>
      )}
    </section>
  );
}
