// The detail page of an MCP server.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { AiKey, PolicyPath } from "../../api/ai_registry.ts";
import { deleteMcpServer, getMcpServer, MCP_INDEX_GROUP, type McpServer, updateMcpVersion } from "../../api/mcp.ts";
import { Badge } from "../../components/badge.tsx";
import { Snippet } from "../../components/copy.tsx";
import type { Fact } from "../../components/facts.tsx";
import { Menu } from "../../components/row_actions.tsx";
import { showToast } from "../../components/toast.tsx";
import { writeAction, WriteButton } from "../../components/write_controls.tsx";
import { usePolling, useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { asObject, asText, formatJson } from "../../json.ts";
import { useCan } from "../../permissions.ts";
import { queryParam } from "../../router.ts";
import { Compare, compareActions } from "./compare.tsx";
import { linkFacts } from "./external_link.tsx";
import { Connection } from "./mcp_connection.tsx";
import { ImpactWarning, McpDiff } from "./mcp_diff.tsx";
import { McpFormDialog } from "./mcp_form.tsx";
import { listResources, Resources } from "./mcp_resources.tsx";
import { listTools, Tools } from "./mcp_tools.tsx";
import { RegistryDetail } from "./registry_detail.tsx";
import { ENDPOINT_POLL_INTERVAL_MS, REGISTRY_POLL_INTERVAL_MS, useIndexEvents } from "./registry_list.tsx";
import { Revealable } from "./revealable.tsx";
import { DeleteDialog, SetLatestDialog, versionFacts, VersionTable } from "./versions.tsx";
import { WriteDialog } from "./write_dialog.tsx";

const TABS = ["tools", "resources", "connection", "versions", "compare", "specification"] as const;

type OpenDialog =
  | { kind: "edit" | "release" }
  | { kind: "latest" | "enable" | "disable"; version: string }
  | { kind: "delete"; version: string | undefined };

interface DialogsProps {
  dialog: OpenDialog;
  server: McpServer;
  onDone: () => void;
  onClose: () => void;
}

function Dialogs({ dialog, server, onDone, onClose }: DialogsProps): JSX.Element {
  const common = { onDone, onClose };
  const latest = server.versions.find((it) => it.isLatest)?.version;
  switch (dialog.kind) {
    case "edit":
    case "release":
      return <McpFormDialog mode={dialog.kind} namespace={server.namespace} server={server} {...common} />;
    case "delete":
      return (
        <DeleteDialog
          item={server}
          version={dialog.version}
          listPage="mcp-servers"
          remove={deleteMcpServer}
          {...common}
        />
      );
    case "latest": {
      const { version } = dialog;
      const promote = (policy: PolicyPath) => updateMcpVersion(server, version, "set_latest", policy);
      return (
        <SetLatestDialog item={server} version={version} promote={promote} {...common}>
          {latest === undefined ? undefined : <ImpactWarning server={server} from={latest} to={version} />}
        </SetLatestDialog>
      );
    }
    case "enable":
    case "disable": {
      const { kind, version } = dialog;
      const confirm = async (policy: PolicyPath) => {
        await updateMcpVersion(server, version, kind, policy);
        onDone();
        showToast(t(`mcpDone_${kind}`, { name: server.name, version }));
      };
      return (
        <WriteDialog
          item={server}
          title={t(`mcpTitle_${kind}`, { version })}
          action={t(`mcpAction_${kind}`)}
          facts={versionFacts(server, version)}
          isDangerous={kind === "disable"}
          onDone={confirm}
          onClose={onClose}
        >
          <p>{t(version === latest ? `mcpEffect_${kind}` : "mcpEffectNotLatest")}</p>
        </WriteDialog>
      );
    }
  }
}

function serverFacts({ specification: { server } }: McpServer): Fact[] {
  const [protocol, front] = [asText(server["protocol"]), asText(server["frontProtocol"])];
  return [
    { label: t("aiProtocol"), value: protocol },
    ...(front === "" || front === protocol ? [] : [{ label: t("mcpFrontProtocol"), value: front }]),
    ...linkFacts(t("mcpWebsite"), server["websiteUrl"]),
    ...linkFacts(t("mcpRepository"), asObject(server["repository"])["url"]),
  ];
}

function Actions({ server, open }: { server: McpServer; open: (dialog: OpenDialog) => void }): JSX.Element {
  const { version } = server;
  const toggle = server.isEnabled ? "disable" : "enable";
  const more = [
    { label: t("aiSetLatest"), isHidden: server.isLatest, onSelect: () => open({ kind: "latest", version }) },
    { label: t(`mcpAction_${toggle}`), onSelect: () => open({ kind: toggle, version }) },
    { label: t("aiDeleteVersion"), isDanger: true, onSelect: () => open({ kind: "delete", version }) },
    { label: t("aiDeleteAll"), isDanger: true, onSelect: () => open({ kind: "delete", version: undefined }) },
  ];
  return (
    <>
      <WriteButton label={t("edit")} icon="edit" onClick={() => open({ kind: "edit" })} />
      <WriteButton label={t("aiNewVersion")} icon="plus" variant="primary" onClick={() => open({ kind: "release" })} />
      <Menu label={t("actionsFor", { name: server.name })} actions={more.map(writeAction)} />
    </>
  );
}

function Specification({ server: { specification, version } }: { server: McpServer }): JSX.Element {
  return (
    <Revealable value={specification}>
      {({ server, tools, resources }) => (
        <>
          <Snippet label={t("mcpServer")} text={formatJson({ ...server, versionDetail: { version } })} />
          {tools && <Snippet label={t("mcpTools")} text={formatJson(tools)} />}
          {resources && <Snippet label={t("mcpResources")} text={formatJson(resources)} />}
        </>
      )}
    </Revealable>
  );
}

export function McpServerPage({ itemKey }: { itemKey: AiKey }): JSX.Element {
  const tab = TABS.find((it) => it === queryParam("tab")) ?? "tools";
  const version = queryParam("version");
  const query = useQuery((signal) => getMcpServer(itemKey, version, { signal }), [version]);
  const mayWrite = useCan({ namespace: itemKey.namespace, ai: itemKey.name })("w");
  const [dialog, setDialog] = useState<OpenDialog | undefined>(undefined);
  useIndexEvents(MCP_INDEX_GROUP, query.refetch);
  usePolling(tab === "connection" ? ENDPOINT_POLL_INTERVAL_MS : REGISTRY_POLL_INTERVAL_MS, query);

  const header = (server: McpServer) => {
    const { specification } = server;
    const status = asText(specification.server["status"]);
    const counts: Partial<Record<string, number>> = {
      tools: listTools(specification).length,
      resources: listResources(specification).length,
      versions: server.versions.length,
    };
    return {
      description: asText(specification.server["description"]),
      badges: (
        <>
          {!server.isEnabled && <Badge tone="warn">{t("mcpDisabled")}</Badge>}
          {(status === "deprecated" || status === "deleted") && <Badge tone="warn">{t(`mcpStatus_${status}`)}</Badge>}
        </>
      ),
      facts: serverFacts(server),
      actions: mayWrite && <Actions server={server} open={setDialog} />,
      tabs: TABS.map((id) => ({ id, label: t(`mcpTab_${id}`), count: counts[id] })),
    };
  };
  return (
    <RegistryDetail
      itemKey={itemKey}
      list={{ page: "mcp-servers", label: t("navMcpServers") }}
      detailPage="mcp-server"
      notFoundTitle={t("mcpNotFound")}
      query={query}
      tab={tab}
      header={header}
    >
      {(server) => (
        <>
          {tab === "tools" && <Tools server={server} mayWrite={mayWrite} onChange={query.refetch} />}
          {tab === "resources" && <Resources key={server.version} specification={server.specification} />}
          {tab === "connection" && <Connection key={server.version} server={server} />}
          {tab === "versions" && (
            <VersionTable
              item={server}
              detailPage="mcp-server"
              mayWrite={mayWrite}
              moreActions={(it) => compareActions("mcp-server", server, it)}
              onSetLatest={(it) => setDialog({ kind: "latest", version: it })}
              onDelete={(it) => setDialog({ kind: "delete", version: it })}
            />
          )}
          {tab === "compare" && <Compare item={server}>{(pair) => <McpDiff server={server} {...pair} />}</Compare>}
          {tab === "specification" && <Specification key={server.version} server={server} />}
          {dialog && (
            <Dialogs dialog={dialog} server={server} onDone={query.refetch} onClose={() => setDialog(undefined)} />
          )}
        </>
      )}
    </RegistryDetail>
  );
}
