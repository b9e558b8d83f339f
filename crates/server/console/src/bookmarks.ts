// Translates the URLs of Nacos's console, such as `/nacos/#/configdetail?dataId=a&group=G`, to this console's pages.
// Runs on load, before the router reads the URL.

import { BASE, withOneLeadingSlash } from "./base_path.ts";

interface Target {
  page: string;
  query?: Record<string, string>;
}

/** Returns the page for a route of Nacos's console. `param` returns the first of several parameters that is set. */
function targetOf(route: string, param: (...names: string[]) => string): Target {
  const id = param("dataId", "historyDataId", "listeningDataId");
  const group = param("group", "groupName", "historyGroup", "listeningGroup");
  const name = param("name", "serviceName");
  // A pattern or an incomplete key cannot name one configuration.
  const config = (tab: string, otherwise: Target): Target =>
    id === "" || group === "" || `${id}${group}`.includes("*")
      ? otherwise
      : { page: "config", query: { group, id, tab } };
  const service = (tab: string): Target =>
    name === "" ? { page: "services" } : { page: "service", query: { group: group || "DEFAULT_GROUP", name, tab } };
  const configs = { page: "configs", query: { q: id || group } };
  switch (route.toLowerCase()) {
    case "configurationmanagement":
      return configs;
    case "configdetail":
    case "configeditor":
    case "configsync":
      return config("", configs);
    case "newconfig":
      return { page: "new", query: { group } };
    case "historyrollback":
    case "historydetail":
    case "configrollback":
      return config("history", { page: "changes", query: { q: id } });
    case "listeningtoquery":
      return config("clients", { page: "client", query: { id: param("ip") } });
    case "servicemanagement":
      return { page: "services", query: { q: param("serviceNameParam", "groupNameParam") } };
    case "servicedetail":
      return service("");
    case "subscriberlist":
      return service("subscribers");
    case "namespace":
      return { page: "namespaces" };
    case "clustermanagement":
      return { page: "cluster" };
    case "usermanagement":
      return { page: "access" };
    case "rolesmanagement":
    case "permissionsmanagement":
      return { page: "access", query: { tab: "roles" } };
    default:
      return { page: "" };
  }
}

function translate(hash: string): string {
  const [, route = "", search = ""] = /^#\/([^?/]*)[^?]*(.*)$/s.exec(hash) ?? [];
  const params = new URLSearchParams(search);
  // Nacos's console writes a missing value as "undefined".
  const param = (...names: string[]) =>
    names.map((name) => params.get(name) ?? "").find((value) => value !== "" && value !== "undefined") ?? "";
  const { page, query } = targetOf(route, param);
  const pairs = Object.entries({ ns: param("namespace", "namespaceId", "tenant"), ...query });
  const text = new URLSearchParams(pairs.filter(([, value]) => value !== "")).toString();
  return `${BASE}${page}${text === "" ? "" : `?${text}`}`;
}

/** Whether the server has redirected the browser here from the context root, such as `/nacos/`. */
export const isFromContextRoot = location.search === "?entry";

if (location.hash.startsWith("#/")) history.replaceState(null, "", translate(location.hash));
else if (isFromContextRoot) history.replaceState(null, "", BASE);
else if (location.pathname.startsWith("//")) {
  history.replaceState(null, "", withOneLeadingSlash(location.pathname) + location.search + location.hash);
}
