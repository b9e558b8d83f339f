// The banner of an active gray release, with actions to compare, promote or stop it.

import type { JSX } from "preact";
import { useState } from "preact/hooks";

import type { Config, ConfigKey } from "../../api/configs.ts";
import { stopGrayRelease, type GrayRelease, getGrayRelease } from "../../api/gray.ts";
import { listHistory } from "../../api/history.ts";
import { type Draft, draftKey, draftOf, drafts } from "../../drafts.ts";
import { md5 } from "../../md5.ts";
import { isEventFor, useQuery, useServerEvents } from "../../hooks/query.ts";
import { DiffView } from "../../components/code.tsx";
import { FormDialog, Dialog } from "../../components/dialog.tsx";
import { showError } from "../../components/toast.tsx";
import { t } from "../../i18n.ts";
import { reviewVersion } from "./publish_review.tsx";
import { liveAfter } from "./versions.ts";

interface ReleaseProps {
  configKey: ConfigKey;
  live: Config;
  onChanged: () => void;
}

/** Returns the MD5 of the live content at the time of the latest gray release, to detect later publishes. */
async function baseOf(configKey: ConfigKey, live: Config): Promise<string> {
  const { signal } = new AbortController();
  const { items } = await listHistory(configKey, undefined, signal);
  const index = items.findIndex((it) => it.isGray);
  const then = index < 0 ? undefined : await liveAfter(configKey, items, index, live, signal);
  return then === undefined ? "" : md5(then.content);
}

/** Opens the publish review for promoting the gray release to all clients. */
async function promote(configKey: ConfigKey, live: Config): Promise<void> {
  const [release, base] = await Promise.all([getGrayRelease(configKey), baseOf(configKey, live)]);
  if (release === undefined) throw new Error(t("writtenSince"));
  const { content, encryptedDataKey } = release;
  // A gray release holds only content. Edits to the format, description and tags remained in the draft.
  const waiting = drafts.peek()[draftKey(configKey.namespace, configKey.group, configKey.id)];
  const about = (waiting?.changed ?? []).filter((name) => name !== "content");
  const desired = Object.fromEntries(about.map((name) => [name, waiting?.[name]])) as Partial<Draft>;
  reviewVersion(
    configKey,
    { ...draftOf(live), ...desired, content, encryptedDataKey, base, changed: ["content", ...about] },
    release.md5,
  );
}

interface StopDialogProps {
  configKey: ConfigKey;
  release: GrayRelease;
  onDone: () => void;
  onClose: () => void;
}

function StopDialog({ configKey, release, onDone, onClose }: StopDialogProps): JSX.Element {
  // Stop only the gray release that was active when the dialog opened.
  const [expectedMd5] = useState(release.md5);
  const end = async () => {
    const now = await getGrayRelease(configKey);
    if (now !== undefined && now.md5 !== expectedMd5) throw new Error(t("writtenSince"));
    await stopGrayRelease(configKey);
    onDone();
  };
  return (
    <FormDialog title={t("endGray")} action={t("endGray")} isDangerous onDone={end} onClose={onClose}>
      <p>{t("endDetail")}</p>
    </FormDialog>
  );
}

function Banner({ configKey, live, release, onChanged }: ReleaseProps & { release: GrayRelease }): JSX.Element {
  const [dialog, open] = useState<"difference" | "end" | undefined>(undefined);
  const close = () => open(undefined);
  return (
    <div class="alert warn release">
      <span>
        <b>{t("gray")}</b> {t("grayFor", { n: release.clients.length, who: release.clients.join(", ") })}
      </span>
      <button type="button" class="button" onClick={() => open("difference")}>
        {t("difference")}
      </button>
      <button type="button" class="button" onClick={() => void promote(configKey, live).catch(showError)}>
        {t("extend")}
      </button>
      <button type="button" class="button" onClick={() => open("end")}>
        {t("endGray")}
      </button>
      {dialog === "difference" && (
        <Dialog title={t("gray")} isWide onClose={close}>
          <DiffView
            names={[t("live"), t("gray")]}
            before={live.content}
            after={release.content}
            format={live.type}
            label={t("editorLabel", { name: configKey.id })}
          />
        </Dialog>
      )}
      {dialog === "end" && <StopDialog configKey={configKey} release={release} onDone={onChanged} onClose={close} />}
    </div>
  );
}

export function GrayReleaseBanner({ configKey, live, onChanged }: ReleaseProps): JSX.Element | null {
  const query = useQuery(async (signal) => ({ release: await getGrayRelease(configKey, signal) }), []);
  useServerEvents(
    query.refetch,
    ({ configs, again }) => again.includes("configs") || configs.some((it) => isEventFor(it, configKey)),
  );
  const release = query.data?.release;
  const changed = () => {
    query.refetch();
    onChanged();
  };
  return release === undefined ? null : (
    <Banner configKey={configKey} live={live} release={release} onChanged={changed} />
  );
}
