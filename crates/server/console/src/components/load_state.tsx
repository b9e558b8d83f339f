// Loading and error states of a query.

import type { ComponentChildren, JSX } from "preact";

import { errorMessage } from "../api/client.ts";
import { t } from "../i18n.ts";
import type { Query } from "../hooks/query.ts";

/** Renders a query's data once it is loaded, or otherwise its error or a loading indicator. */
export function LoadState<T>({
  query,
  children,
}: {
  query: Query<T>;
  children: (data: T) => ComponentChildren;
}): JSX.Element {
  if (query.data !== undefined) {
    return (
      <>
        {query.error !== undefined && (
          <p class="warning" role="alert">
            {errorMessage(query.error)}
          </p>
        )}
        {children(query.data)}
      </>
    );
  }
  if (query.error !== undefined) {
    return (
      <div class="told" role="alert">
        <p>{errorMessage(query.error)}</p>
        <button type="button" class="button" onClick={query.refetch}>
          {t("retry")}
        </button>
      </div>
    );
  }
  return (
    <div class="told waits" role="status">
      {t("loading")}
    </div>
  );
}
