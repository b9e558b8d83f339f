// Diffs that the server renders, so that secrets stay masked until the user reveals them.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";

import type { ConfigKey, ConfigMetadata } from "../../api/configs.ts";
import { type DiffRequest, getDiff, getMaskedVersion, getMasking, type TextDiff } from "../../api/masking.ts";
import { DiffView } from "../../components/code.tsx";
import { LoadState } from "../../components/load_state.tsx";
import { formatOf } from "../../formats.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { MetadataDiff } from "./metadata_diff.tsx";
import { MaskingNotice } from "./reveal.tsx";

/** The format whose highlighting suits the `path = value` lines of a masked view. */
export const MASKED_FORMAT = "properties";

interface TextDiffViewProps {
  id: string;
  type: string;
  names: readonly [string, string];
  diff: TextDiff;
}

export function TextDiffView({ id, type, names, diff }: TextDiffViewProps): JSX.Element {
  const { before, after, isMasked, isChanged, hidden } = diff;
  return (
    <>
      {hidden && <p class="muted">{t(`hidden_${hidden}`)}</p>}
      {isMasked && isChanged && (before ?? "") === (after ?? "") && <p class="muted">{t("maskedChangeHidden")}</p>}
      <DiffView
        names={names}
        before={before ?? ""}
        after={after ?? ""}
        format={isMasked ? MASKED_FORMAT : formatOf(id, type)}
        label={t("editorLabel", { name: id })}
      />
    </>
  );
}

export interface MetadataPair {
  before: ConfigMetadata | undefined;
  after: ConfigMetadata | undefined;
}

/** A gray release has no metadata of its own. */
export const NO_METADATA: MetadataPair = { before: undefined, after: undefined };

interface ServerDiffProps {
  request: DiffRequest;
  names: readonly [string, string];
  /** If absent, the metadata of both versions is fetched. */
  metadata?: MetadataPair | undefined;
  /** Changes whenever `current` refers to another version. */
  generation?: unknown;
  /** Whether the page already offers to reveal the config. */
  hasNoNotice?: boolean;
}

/** Returns the config that has the version `to`. */
const secondKey = ({ key, toNamespace, toDataId }: DiffRequest): ConfigKey => ({
  namespace: toNamespace ?? key.namespace,
  group: key.group,
  id: toDataId ?? key.id,
});

async function loadDiff({ request, metadata }: ServerDiffProps, isRevealed: boolean, signal: AbortSignal) {
  const { key, from, to } = request;
  const [diff, before, after] = await Promise.all([
    getDiff(request, isRevealed, signal),
    metadata ? metadata.before : getMaskedVersion(key, from, signal),
    metadata ? metadata.after : getMaskedVersion(secondKey(request), to, signal),
  ]);
  return { diff, before, after };
}

/** Compares two stored versions. */
export function ServerDiff(props: ServerDiffProps): JSX.Element {
  const { request, names, generation, hasNoNotice = false } = props;
  const [isRevealed, setRevealed] = useState(false);
  const query = useQuery(
    (signal) => loadDiff(props, isRevealed, signal),
    [JSON.stringify(request), isRevealed, generation],
  );
  return (
    <LoadState query={query}>
      {({ diff, before, after }) => (
        <>
          {!hasNoNotice && (diff.isMasked || isRevealed) && (
            <MaskingNotice
              isRevealed={isRevealed}
              mayReveal={diff.mayReveal}
              onToggle={() => setRevealed(!isRevealed)}
            />
          )}
          <MetadataDiff before={before} after={after} />
          <TextDiffView id={request.key.id} type={(before ?? after)?.type ?? "text"} names={names} diff={diff} />
        </>
      )}
    </LoadState>
  );
}

/** Renders the server's diff if either side is masked, and otherwise its children, which read real content. */
export function MaskedOrPlainDiff(props: ServerDiffProps & { children: ComponentChildren }): JSX.Element {
  const { key } = props.request;
  const second = secondKey(props.request);
  const keys = second.namespace === key.namespace && second.id === key.id ? [key] : [key, second];
  const query = useQuery((signal) => Promise.all(keys.map((it) => getMasking(it, signal))), []);
  return (
    <LoadState query={query}>
      {(sides) => (sides.some((it) => it.isMasked) ? <ServerDiff {...props} /> : props.children)}
    </LoadState>
  );
}
