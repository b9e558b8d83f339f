// The console's location. A reverse proxy or the context path can put any prefix in front of `/console/`.

/** Merges leading slashes. A proxy may accept `//name/console/`, but as a link it leads to the host `name`. */
export const withOneLeadingSlash = (path: string): string => path.replace(/^\/+/, "/");

const scriptPath = withOneLeadingSlash(new URL(import.meta.url).pathname);

/** The part of the path before `/console/`, as the browser sees it. Empty at the root. */
export const PREFIX = scriptPath.slice(0, Math.max(0, scriptPath.lastIndexOf("/console/")));

/** The path of the console's first page, with a trailing slash. */
export const BASE = `${PREFIX}/console/`;
