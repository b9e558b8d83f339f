// English and Chinese text of the overview page and the status banner.

export const OVERVIEW = {} as const;
