// English and Chinese text of the audit log, lock and backup pages.

export const OPERATIONS = {} as const;
