// The nodes: who leads, who is behind, and what an operator must look at.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { lacks } from "../../api/forbidden.ts";
import { type Cluster, cluster, connections, counts, handOver, type Node } from "../../api/server.ts";
import { useAnswer, useEvery } from "../../hooks/query.ts";
import { Asked } from "../../components/dialog.tsx";
import { Shown, tell } from "../../components/load_state.tsx";
import { count, say, type Word } from "../../i18n.ts";
import { useRights } from "../access/permissions.tsx";

const EVERY_MS = 2000;
/** All there is has to be looked at for it. */
const COUNT_EVERY_MS = 15_000;

interface RowProps {
  node: Node;
  of: Cluster;
  connected: number | undefined;
  mayChange: boolean;
  onHandOver: () => void;
}

function Row({ node, of, connected, mayChange, onHandOver }: RowProps): JSX.Element {
  const isThis = node.id === of.nodeId;
  const behind = node.matchingIndex === null ? undefined : Math.max(0, (of.lastIndex ?? 0) - node.matchingIndex);
  return (
    <tr>
      <td class="mono">
        {node.http}
        {isThis && <span class="mark">{say("thisNode")}</span>}
      </td>
      <td>
        <span class={node.role === "leader" ? "role leads" : "role"}>{say(node.role)}</span>
      </td>
      <td>
        <span class={node.isReachable ? "dot good" : "dot bad"}>
          {say(node.isReachable ? "reachable" : "unreachable")}
        </span>
        {node.waits !== null && <span class="soft"> {node.waits}</span>}
      </td>
      <td data-label={say("behind")}>{behind !== undefined && say("entries", { n: behind })}</td>
      <td data-label={say("connections")}>{connected !== undefined && count(connected)}</td>
      <td data-label={say("release")}>{node.release ?? (isThis ? of.release : "")}</td>
      <td class="acts">
        {node.role === "follower" && node.isReachable && (
          <button
            type="button"
            class="quiet"
            disabled={!mayChange}
            title={mayChange ? undefined : lacks("w", "cluster/members")}
            onClick={onHandOver}
          >
            {say("makeLeader")}
          </button>
        )}
      </td>
    </tr>
  );
}

function Figure({ name, value, of }: { name: Word; value: number; of?: number }): JSX.Element {
  return (
    <div>
      <dt>{say(name)}</dt>
      <dd>
        {count(value)}
        {of !== undefined && <small> / {count(of)}</small>}
      </dd>
    </div>
  );
}

function Figures({ of }: { of: Cluster }): JSX.Element {
  const counted = useAnswer(counts, []);
  useEvery(COUNT_EVERY_MS, counted);
  const { members } = of;
  return (
    <dl class="figures">
      <Figure name="nodes" value={members.filter((it) => it.isReachable).length} of={members.length} />
      {counted.data !== undefined && (
        <>
          <Figure name="configurations" value={counted.data.configs} />
          <Figure name="services" value={counted.data.services} />
          <Figure name="healthyInstances" value={counted.data.healthyInstances} of={counted.data.instances} />
        </>
      )}
      <Figure name="revision" value={of.revision} />
    </dl>
  );
}

export function ClusterPage(): JSX.Element {
  const answer = useAnswer(cluster, []);
  const connected = useAnswer(connections, []);
  const rights = useRights();
  const [next, setNext] = useState<Node | undefined>(undefined);
  useEvery(EVERY_MS, answer);
  useEvery(EVERY_MS, connected);
  return (
    <section class="sheet">
      <h1>{say("cluster")}</h1>
      <Shown of={answer}>
        {(of) => (
          <>
            {of.leader === null && (
              <p class="warning" role="alert">
                {say("noLeader")}
              </p>
            )}
            {of.problems.length > 0 && (
              <div class="warning">
                <b>{say("problems")}</b>
                <ul>
                  {of.problems.map((it) => (
                    <li key={it}>{it}</li>
                  ))}
                </ul>
              </div>
            )}
            <Figures of={of} />
            <table>
              <thead>
                <tr>
                  {(["node", "role", "state", "behind", "connections", "release", "actions"] as const).map((it) => (
                    <th key={it}>{say(it)}</th>
                  ))}
                </tr>
              </thead>
              <tbody>
                {of.members.map((it) => (
                  <Row
                    key={it.id}
                    node={it}
                    of={of}
                    connected={connected.data?.get(it.http)}
                    mayChange={rights.data?.areas["members"]?.includes("w") !== false}
                    onHandOver={() => setNext(it)}
                  />
                ))}
              </tbody>
            </table>
          </>
        )}
      </Shown>
      {next !== undefined && (
        <Asked
          title={say("makeLeader")}
          action={say("makeLeader")}
          onDone={async () => {
            await handOver(next.id);
            answer.again();
            tell(say("handedOver", { name: next.http }));
          }}
          onClose={() => setNext(undefined)}
        >
          <p>{say("makeLeaderTells", { name: next.http })}</p>
        </Asked>
      )}
    </section>
  );
}
