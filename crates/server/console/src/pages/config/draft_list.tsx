// Lists the user's drafts on the Changes page.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { Badge } from "../../components/badge.tsx";
import { NamespaceLabel } from "../../components/namespace.tsx";
import { Card } from "../../components/page.tsx";
import { RowActions } from "../../components/row_actions.tsx";
import { type Draft, draftNamespace, drafts, draftTarget } from "../../drafts.ts";
import { t } from "../../i18n.ts";
import { href } from "../../router.ts";
import { hasQuorum } from "../../status.ts";
import { BatchDialog } from "./batch_publish.tsx";
import { DiscardDialog } from "./discard.tsx";

function Row({ name, draft, onDiscard }: { name: string; draft: Draft; onDiscard: () => void }): JSX.Element {
  const key = draftTarget(name, draft);
  const params = { ns: draftNamespace(name), group: key?.group, id: key?.id };
  const isNew = draft.to !== undefined;
  const url = isNew
    ? href("new", { ...params, draft: decodeURIComponent(name.split("/")[2] ?? "") })
    : href("config", params);
  const title = key?.id ?? t("newConfiguration");
  return (
    <tr>
      <td class="grow">
        <a class="link mono" href={url}>
          {title}
        </a>{" "}
        <span class="muted">{key?.group}</span> {isNew && <Badge tone="good">{t("plan_new")}</Badge>}
      </td>
      <td>
        <NamespaceLabel id={params.ns} />
      </td>
      <td class="actions">
        <RowActions name={title} actions={[{ label: t("discardDraft"), onSelect: onDiscard, isDanger: true }]} />
      </td>
    </tr>
  );
}

export function Drafts(): JSX.Element {
  const [isReviewing, setReviewing] = useState(false);
  const [discarded, setDiscarded] = useState("");
  const all = Object.entries(drafts.value);
  const n = all.filter(([name, draft]) => draftTarget(name, draft) !== undefined).length;
  const review = n > 0 && (
    <button type="button" class="button primary" disabled={!hasQuorum.value} onClick={() => setReviewing(true)}>
      {n === 1 ? t("reviewDraft") : t("reviewDrafts", { n })}
    </button>
  );
  return (
    <>
      {all.length > 0 && (
        <Card title={t("yourDrafts")} description={t("yourDraftsText")} actions={review} isFlush>
          <table>
            <tbody>
              {all.map(([name, draft]) => (
                <Row key={name} name={name} draft={draft} onDiscard={() => setDiscarded(name)} />
              ))}
            </tbody>
          </table>
        </Card>
      )}
      {isReviewing && <BatchDialog onClose={() => setReviewing(false)} />}
      {discarded !== "" && <DiscardDialog draftKey={discarded} onClose={() => setDiscarded("")} />}
    </>
  );
}
