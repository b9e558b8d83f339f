// The causes of instance changes and outages.

import { translateCode } from "./i18n.ts";

export const causeText = (code: string): string => translateCode(`instanceCause_${code}`, code);
