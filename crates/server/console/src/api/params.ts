// Builds query parameters from the fields of a filter.

type NonEmpty<Filter> = { [Name in keyof Filter]?: Exclude<Filter[Name], ""> };

/** Returns a copy without empty strings. Its type keeps the field names, so that the request is still checked. */
export const withoutEmpty = <Filter extends object>(filter: Filter): NonEmpty<Filter> =>
  Object.fromEntries(Object.entries(filter).filter(([, value]) => value !== "")) as NonEmpty<Filter>;
