// The banners of a config's active gray releases.

import type { JSX } from "preact";

import type { ConfigKey } from "../../api/configs.ts";
import { getGrayReleases, type GrayRelease } from "../../api/gray.ts";
import { Alert } from "../../components/alert.tsx";
import { errorMessage } from "../../api/client.ts";
import { useQuery } from "../../hooks/query.ts";
import { t } from "../../i18n.ts";
import { TargetLabel, useGrayActions } from "./gray_actions.tsx";
import { useConfigEvents } from "./live_config.ts";

interface GrayBannersProps {
  configKey: ConfigKey;
  mayWrite: boolean;
  onChanged: () => void;
}

export function GrayBanners({ configKey, mayWrite, onChanged }: GrayBannersProps): JSX.Element {
  const query = useQuery((signal) => getGrayReleases(configKey, signal), []);
  useConfigEvents(configKey, query.refetch);
  const { open, dialog } = useGrayActions(() => {
    query.refetch();
    onChanged();
  });
  const buttons = (release: GrayRelease) => (
    <>
      <button type="button" class="button small" onClick={() => open("diff", release)}>
        {t("viewDiff")}
      </button>
      {mayWrite && (
        <>
          <button type="button" class="button small" onClick={() => open("editGray", release)}>
            {t("edit")}
          </button>
          <button type="button" class="button small" onClick={() => open("promote", release)}>
            {t("grayPromote")}
          </button>
          <button type="button" class="button small danger-outline" onClick={() => open("stop", release)}>
            {t("grayStop")}
          </button>
        </>
      )}
    </>
  );
  return (
    <>
      {query.data === undefined && query.error !== undefined && (
        <Alert tone="warn" title={t("grayLoadFailed")}>
          {errorMessage(query.error)}
        </Alert>
      )}
      {query.data?.map((release) => (
        <Alert key={release.name} title={t("grayActive")} actions={buttons(release)}>
          <TargetLabel target={release.target} />
        </Alert>
      ))}
      {dialog}
    </>
  );
}
