// Language and theme preferences, saved in localStorage. Credentials are never saved.

import { effect, signal } from "@preact/signals";

const PREFIX = "quorate.";

/** Returns the saved preference if it is one of `values`. */
export function loadPreference<T extends string>(name: string, values: readonly T[]): T | undefined {
  try {
    const value = localStorage.getItem(PREFIX + name);
    return values.find((candidate) => candidate === value);
  } catch {
    return undefined;
  }
}

export function savePreference(name: string, value: string): void {
  try {
    localStorage.setItem(PREFIX + name, value);
  } catch {
    // Storage is disabled. The preference lasts until the page is closed.
  }
}

const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
const theme = signal(loadPreference("theme", ["light", "dark"]));
const systemTheme = signal<"light" | "dark">(systemIsDark.matches ? "dark" : "light");
systemIsDark.addEventListener("change", () => (systemTheme.value = systemIsDark.matches ? "dark" : "light"));

export const isDark = (): boolean => (theme.value ?? systemTheme.value) === "dark";

export function switchTheme(): void {
  theme.value = isDark() ? "light" : "dark";
  savePreference("theme", theme.value);
}

effect(() => {
  if (theme.value !== undefined) document.documentElement.dataset.theme = theme.value;
});

const narrow = matchMedia("(max-width: 700px)");
/** Whether the viewport fits only one column. */
export const isNarrow = signal(narrow.matches);
narrow.addEventListener("change", () => (isNarrow.value = narrow.matches));
