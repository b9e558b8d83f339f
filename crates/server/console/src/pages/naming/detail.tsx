// One service: its instances, what clients are told of them, and who subscribed.

import type { JSX } from "preact";

import { instancesOf, type ServiceKey, subscribersOf } from "../../api/services.ts";
import { useAnswer, useEvery, useNews } from "../../hooks/query.ts";
import { Told } from "../../components/field.tsx";
import { Heading } from "../../components/heading.tsx";
import { Shown } from "../../components/load_state.tsx";
import { asked } from "../../router.ts";
import { say } from "../../i18n.ts";
import { Instances } from "./instances.tsx";
import { useRights } from "../access/permissions.tsx";

const EVERY_MS = 5000;

function Subscribers({ of }: { of: ServiceKey }): JSX.Element {
  const answer = useAnswer((signal) => subscribersOf(of, signal), []);
  useEvery(EVERY_MS, answer);
  return (
    <Shown of={answer}>
      {({ total, silentNodes, items }) =>
        items.length === 0 && silentNodes === 0 ? (
          <Told text={say("noSubscribers")} />
        ) : (
          <div class="sheet">
            {silentNodes > 0 && <p class="warning">{say("silentNodes", { n: silentNodes })}</p>}
            <p class="soft">
              {total === 0 ? say("noSubscribers") : say("count", { n: total })}
              {total > items.length && ` · ${say("firstOnes", { n: items.length })}`}
            </p>
            <table hidden={total === 0}>
              <thead>
                <tr>
                  {(["address", "clientProgram", "application"] as const).map((it) => (
                    <th key={it}>{say(it)}</th>
                  ))}
                </tr>
              </thead>
              <tbody>
                {items.map(({ ip, port, agent, app }) => (
                  <tr key={`${ip} ${port} ${agent} ${app}`}>
                    <td class="mono">{port === 0 ? ip : `${ip}:${port}`}</td>
                    <td>{agent}</td>
                    <td>{app}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        )
      }
    </Shown>
  );
}

const TABS = ["instances", "subscribers"] as const;

export function ServicePage({ of }: { of: ServiceKey }): JSX.Element {
  const tab = TABS.find((it) => it === asked("tab")) ?? "instances";
  const address = asked("address");
  const instances = useAnswer((signal) => instancesOf(of, address, signal), [address]);
  const rights = useRights(of);
  const mayWrite = rights.data?.key?.includes("w") !== false;
  useNews(instances.again, ({ services, again }) => {
    const isThis = (it: ServiceKey) => it.name === of.name && it.group === of.group && it.namespace === of.namespace;
    return again.includes("services") || services.some(isThis);
  });
  return (
    <section class="one">
      <Heading
        list="services"
        title={of.name}
        about={
          <>
            <span>{of.group}</span>
            {instances.data !== undefined && address === "" && <span>{say("instancesOf", { n: instances.data.total })}</span>}
          </>
        }
        tabs={TABS}
        tab={tab}
      />
      {!mayWrite && <p class="warning">{say("mayOnlyRead")}</p>}
      {tab === "instances" ? (
        <Instances of={of} answer={instances} mayWrite={mayWrite} />
      ) : (
        <Subscribers of={of} />
      )}
    </section>
  );
}
