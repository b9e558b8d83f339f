// The English text. The build replaces this module with its value, which leaves out the other language.

import { translations } from "./catalog.ts";

export const ENGLISH = translations(0);
