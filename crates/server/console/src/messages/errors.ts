// English and Chinese text of server errors, by error code.

export const ERRORS = {} as const;
