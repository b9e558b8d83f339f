// Finds applications and services. Their routes take filters in the URL, which proxies log, and a user types a secret
// before selecting Reveal. Names are therefore matched in the browser, and only an IP address is sent.

import { type Application, findClients } from "../../api/clients.ts";
import { findServices, type ServiceRow } from "../../api/services.ts";
import { useQuery } from "../../hooks/query.ts";
import { nameFilter } from "../../name_filter.ts";
import { canAnywhere } from "../../permissions.ts";
import { ADDRESS } from "../../search_text.ts";

const MAX_SERVICES = 20;
const MAX_APPLICATIONS = 10;
/** The server's limit. */
const PAGE_SIZE = 1000;
export const MAX_SEARCHED_SERVICES = 10_000;

interface NameScope {
  namespace: string | undefined;
  address?: string;
}

async function listServices(scope: NameScope, signal: AbortSignal): Promise<ServiceRow[]> {
  if (!canAnywhere("r", "services")) return [];
  const all: ServiceRow[] = [];
  for (let page = 0; all.length < MAX_SEARCHED_SERVICES; page++) {
    const { items } = await findServices(scope, page, PAGE_SIZE, signal);
    all.push(...items);
    if (items.length < PAGE_SIZE || scope.address !== undefined) break;
  }
  return all;
}

async function listApplications(scope: NameScope, signal: AbortSignal): Promise<Application[]> {
  if (!canAnywhere("r", "configs") && !canAnywhere("r", "services")) return [];
  const found = await findClients({ ...scope, summary: true, limit: 1 }, signal);
  // The shortest name is the closest match.
  return (found.applications ?? []).toSorted((a, b) => a.name.length - b.name.length);
}

export interface NameMatches {
  applications: Application[];
  services: ServiceRow[];
  /** Whether there may be services that were not searched. */
  isPartial: boolean;
  isLoading: boolean;
  error: unknown;
}

/** Loads the lists once for all names that the user types, and once for each address. */
export function useNameMatches(text: string, namespace: string | undefined): NameMatches {
  const scope: NameScope = ADDRESS.test(text) ? { namespace, address: text } : { namespace };
  const deps = [namespace, scope.address];
  const services = useQuery((signal) => listServices(scope, signal), deps);
  const applications = useQuery((signal) => listApplications(scope, signal), deps);
  const matches = nameFilter(scope.address === undefined ? text : "");
  return {
    applications: (applications.data ?? []).filter((it) => matches(it.name)).slice(0, MAX_APPLICATIONS),
    services: (services.data ?? []).filter((it) => matches(it.name, it.group)).slice(0, MAX_SERVICES),
    isPartial: services.data?.length === MAX_SEARCHED_SERVICES,
    isLoading: services.isLoading || applications.isLoading,
    error: services.error ?? applications.error,
  };
}
