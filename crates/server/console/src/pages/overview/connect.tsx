// Copyable examples that connect a first application to this server.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import { getServerAddresses } from "../../api/server.ts";
import { apiLink } from "../../api/client.ts";
import { Snippet } from "../../components/copy.tsx";
import { Card } from "../../components/page.tsx";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { can } from "../../permissions.ts";
import { href, namespace, PUBLIC } from "../../router.ts";
import { stage } from "../../session.ts";
import { shellQuote } from "../../shell_quote.ts";

interface Example {
  name: string;
  file: string;
  /** Lines that do not apply are `false`. */
  lines: (string | false)[];
}

function examples(members: string[]): Example[] {
  const { hostname, port, protocol, origin } = location;
  // A single node is known to be reachable at the browser's address, also behind a published container port.
  const address = members.length > 1 ? members.join(",") : `${hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
  // The ID comes from the URL, and the examples are pasted into source files.
  const ns = /^[\w-]+$/.test(namespace.value) ? namespace.value : PUBLIC;
  const hasLogin = stage.value !== "open";
  return [
    {
      name: "Spring Cloud",
      file: "application.properties",
      lines: [
        "spring.application.name=orders",
        "spring.config.import=nacos:app.yaml?refreshEnabled=true",
        `spring.cloud.nacos.config.server-addr=${address}`,
        `spring.cloud.nacos.discovery.server-addr=${address}`,
        ns !== PUBLIC && `spring.cloud.nacos.config.namespace=${ns}`,
        ns !== PUBLIC && `spring.cloud.nacos.discovery.namespace=${ns}`,
        hasLogin && "spring.cloud.nacos.username=USERNAME",
        hasLogin && "spring.cloud.nacos.password=PASSWORD",
      ],
    },
    {
      name: "Java SDK",
      file: "Example.java",
      lines: [
        "Properties properties = new Properties();",
        `properties.put("serverAddr", "${address}");`,
        `properties.put("namespace", "${ns}");`,
        hasLogin && 'properties.put("username", "USERNAME");',
        hasLogin && 'properties.put("password", "PASSWORD");',
        "",
        "ConfigService config = NacosFactory.createConfigService(properties);",
        'System.out.println(config.getConfig("app.yaml", "DEFAULT_GROUP", 5000));',
      ],
    },
    {
      name: "curl",
      file: "Shell",
      lines: [
        hasLogin && `token=$(curl -sS ${shellQuote(origin + apiLink("/v3/auth/user/login"))} \\`,
        hasLogin && "  --data-urlencode 'username=USERNAME' --data-urlencode 'password=PASSWORD' |",
        hasLogin && String.raw`  sed -E 's/.*"accessToken":"([^"]*)".*/\1/')`,
        `curl -sS ${shellQuote(origin + apiLink("/v3/console/cs/config"))} \\`,
        hasLogin && '  -H "Authorization: Bearer $token" \\',
        `  -d ${shellQuote(`namespaceId=${ns}&groupName=DEFAULT_GROUP&dataId=app.yaml&type=yaml`)} \\`,
        "  --data-urlencode 'content=greeting: hello'",
      ],
    },
  ];
}

export function ConnectCard({ title }: { title: string }): JSX.Element {
  const [selected, setSelected] = useState(0);
  const all = examples(useQuery(getServerAddresses, []).data ?? []);
  const example = all[selected];
  const mayCreate = can("w", { namespace: namespace.value, kind: "configs" });
  return (
    <Card
      title={title}
      description={t("connectDescription")}
      actions={
        mayCreate && (
          <a class="button primary" href={href("new", { id: "app.yaml" })}>
            {t("connectCreate")}
          </a>
        )
      }
    >
      <div class="tabs connect-tabs">
        {all.map(({ name }, index) => (
          <button key={name} type="button" aria-pressed={index === selected} onClick={() => setSelected(index)}>
            {name}
          </button>
        ))}
      </div>
      {example !== undefined && (
        <Snippet label={example.file} text={example.lines.filter((it) => it !== false).join("\n")} />
      )}
      <p class="muted">
        {stage.value !== "open" && t("connectCredentials")} {t("connectPorts")}
      </p>
    </Card>
  );
}
