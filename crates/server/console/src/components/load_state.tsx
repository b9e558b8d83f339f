// Loading and error states of a query.

import type { ComponentChildren, JSX } from "preact";

import { errorMessage } from "../api/client.ts";
import type { Query } from "../hooks/query.ts";
import { isNodeUnreachable } from "../status.ts";
import { Alert } from "./alert.tsx";
import { ErrorState, Loading } from "./states.tsx";

interface LoadStateProps<T> {
  query: Query<T>;
  children: (data: T) => ComponentChildren;
}

/** Renders a query's data once it is loaded, or otherwise its error or a loading indicator. */
export function LoadState<T>({ query: { data, error, refetch }, children }: LoadStateProps<T>): JSX.Element {
  if (data === undefined) return error === undefined ? <Loading /> : <ErrorState error={error} onRetry={refetch} />;
  return (
    <>
      {/* The status banner already reports an unreachable node. */}
      {error !== undefined && !isNodeUnreachable.value && <Alert tone="warn">{errorMessage(error)}</Alert>}
      {children(data)}
    </>
  );
}
