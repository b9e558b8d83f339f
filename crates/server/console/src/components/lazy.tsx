// Components whose code is fetched on first use.

import { signal } from "@preact/signals";
import type { ComponentType, JSX } from "preact";
import { useEffect } from "preact/hooks";

import { t } from "../i18n.ts";
import { isNodeUnreachable } from "../status.ts";
import { Loading } from "./states.tsx";

/** Shown if a script cannot be fetched. Browsers remember the failure, so only a reload retries it. */
export function ReloadPrompt(): JSX.Element {
  return (
    <div class="empty-state" role="alert">
      <p>{t(isNodeUnreachable.value ? "noResponse" : "newerConsole")}</p>
      <button type="button" class="button" onClick={() => location.reload()}>
        {t("reload")}
      </button>
    </div>
  );
}

/** Returns a component that calls `load` when it is first shown. */
export function lazy<P extends object>(load: () => Promise<ComponentType<P>>): (props: P) => JSX.Element {
  const loaded = signal<ComponentType<P> | "failed" | undefined>(undefined);
  return function Lazy(props: P): JSX.Element {
    useEffect(() => {
      load().then(
        (component) => (loaded.value = component),
        () => (loaded.value = "failed"),
      );
    }, []);
    const Component = loaded.value;
    if (Component === undefined) return <Loading />;
    return Component === "failed" ? <ReloadPrompt /> : <Component {...props} />;
  };
}
