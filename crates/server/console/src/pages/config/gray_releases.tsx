// The GrayReleases page.

import type { JSX } from "preact";

import { Page } from "../../components/page.tsx";
import { t } from "../../i18n.ts";

export function GrayReleasesPage(): JSX.Element {
  return <Page title={t("navGray")} />;
}
