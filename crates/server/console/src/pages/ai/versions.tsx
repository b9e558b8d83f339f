// The versions of an MCP server or an agent: selector, table, and the dialogs that promote and delete them.

import type { JSX } from "preact";

import type { AiKey, AiVersion, PolicyPath } from "../../api/ai_registry.ts";
import { Badge } from "../../components/badge.tsx";
import { type Fact, namespaceFact } from "../../components/facts.tsx";
import { type RowAction, RowActions } from "../../components/row_actions.tsx";
import { RelativeTime } from "../../components/time.tsx";
import { showToast } from "../../components/toast.tsx";
import { writeAction } from "../../components/write_controls.tsx";
import { t } from "../../i18n.ts";
import { href, listHref, navigate, type PageName, queryParam, updateQuery } from "../../router.ts";
import { WriteDialog } from "./write_dialog.tsx";

/** An MCP server or an agent. */
export interface Versioned extends AiKey {
  versions: readonly AiVersion[];
}

export const versionFacts = ({ namespace, name }: AiKey, version?: string): Fact[] => [
  namespaceFact(namespace),
  { label: t("name"), value: name, isCode: true },
  ...(version === undefined ? [] : [{ label: t("aiVersion"), value: version, isCode: true }]),
];

/** Returns why a new version cannot have this name. A version is part of a Data ID. */
export function newVersionError(version: string, existing: readonly AiVersion[] = []): string | undefined {
  if (!/^[\w.:+-]{0,64}$/.test(version)) return t("aiVersionRule");
  return existing.some((it) => it.version === version) ? t("aiVersionExists", { version }) : undefined;
}

interface VersionSelectProps {
  label: string;
  versions: readonly AiVersion[];
  value: string;
  onChange: (version: string) => void;
}

export function VersionSelect({ label, versions, value, onChange }: VersionSelectProps): JSX.Element {
  return (
    <label class="version-select">
      {label}
      <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {versions.map(({ version, isLatest }) => (
          <option key={version} value={version}>
            {isLatest ? t("aiLatestOption", { version }) : version}
          </option>
        ))}
      </select>
    </label>
  );
}

interface VersionTableProps {
  item: Versioned;
  detailPage: PageName;
  mayWrite: boolean;
  /** Returns actions that precede the common ones. */
  moreActions: (version: string) => RowAction[];
  onSetLatest: (version: string) => void;
  onDelete: (version: string) => void;
}

export function VersionTable(props: VersionTableProps): JSX.Element {
  const { item, detailPage, mayWrite, moreActions, onSetLatest, onDelete } = props;
  const actions = ({ version, isLatest }: AiVersion): RowAction[] => [
    ...moreActions(version),
    writeAction({ label: t("aiSetLatest"), isHidden: !mayWrite || isLatest, onSelect: () => onSetLatest(version) }),
    writeAction({
      label: t("aiDeleteVersion"),
      isDanger: true,
      isHidden: !mayWrite,
      onSelect: () => onDelete(version),
    }),
  ];
  return (
    <table>
      <thead>
        <tr>
          <th>{t("aiVersion")}</th>
          <th>{t("aiReleased")}</th>
          <th>{t("actions")}</th>
        </tr>
      </thead>
      <tbody>
        {item.versions.map((it) => (
          <tr key={it.version}>
            <td class="grow">
              <a class="link mono" href={href(detailPage, { name: item.name, version: it.version })}>
                {it.version}
              </a>
              {it.isLatest && <Badge tone="good">{t("aiLatest")}</Badge>}
            </td>
            <td class="muted">{it.releasedMs !== undefined && <RelativeTime ms={it.releasedMs} />}</td>
            <td class="actions">
              <RowActions name={it.version} actions={actions(it)} inline={3} />
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}

interface DeleteDialogProps {
  item: Versioned;
  /** If absent, all versions are deleted. */
  version: string | undefined;
  listPage: PageName;
  remove: (key: AiKey, version: string | undefined, policy: PolicyPath) => Promise<void>;
  onDone: () => void;
  onClose: () => void;
}

export function DeleteDialog({ item, version, listPage, remove, onDone, onClose }: DeleteDialogProps): JSX.Element {
  const { name, versions } = item;
  const [successor] = version === undefined ? [] : versions.filter((it) => it.version !== version);
  const isLatest = versions.some((it) => it.version === version && it.isLatest);
  // The server promotes the version that was added last, which may be unreviewed or disabled. The CLI has the same
  // rule, because the Nacos route that both use must accept the deletion.
  const needsSuccessor = isLatest && successor !== undefined;
  const confirm = async (policy: PolicyPath) => {
    await remove(item, version, policy);
    if (successor === undefined) navigate(listHref(listPage));
    else if (queryParam("version") === version) updateQuery({ version: "" });
    else onDone();
    showToast(version === undefined ? t("aiDeleted", { name }) : t("aiVersionDeleted", { name, version }));
  };
  const count = { label: t("aiVersionCount"), value: versions.length };
  return (
    <WriteDialog
      item={item}
      title={version === undefined ? t("aiDeleteTitle", { name }) : t("aiDeleteVersionTitle", { version })}
      action={t(version === undefined ? "aiDeleteAll" : "aiDeleteVersion")}
      facts={version === undefined ? [...versionFacts(item), count] : versionFacts(item, version)}
      isDangerous
      isReady={!needsSuccessor}
      onDone={confirm}
      onClose={onClose}
    >
      <p>{successor === undefined ? t("aiDeleteAllText", { name }) : t("aiDeleteVersionText")}</p>
      {needsSuccessor && <p>{t("aiNeedsSuccessor", { version: successor.version })}</p>}
    </WriteDialog>
  );
}

interface SetLatestDialogProps {
  item: Versioned;
  version: string;
  promote: (policy: PolicyPath) => Promise<void>;
  onDone: () => void;
  onClose: () => void;
  children?: JSX.Element | undefined;
}

export function SetLatestDialog(props: SetLatestDialogProps): JSX.Element {
  const { item, version } = props;
  const confirm = async (policy: PolicyPath) => {
    await props.promote(policy);
    props.onDone();
    showToast(t("aiLatestSet", { name: item.name, version }));
  };
  return (
    <WriteDialog
      item={item}
      title={t("aiSetLatestTitle", { version })}
      action={t("aiSetLatest")}
      facts={versionFacts(item, version)}
      onDone={confirm}
      onClose={props.onClose}
    >
      <p>{t("aiSetLatestText")}</p>
      {props.children}
    </WriteDialog>
  );
}
