// Runs many requests without occupying all of the browser's connections at once.

const BATCH_SIZE = 8;

/** Maps the items in order, a few at a time. */
export async function mapLimited<T, R>(items: readonly T[], map: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  for (let index = 0; index < items.length; index += BATCH_SIZE) {
    results.push(...(await Promise.all(items.slice(index, index + BATCH_SIZE).map(map))));
  }
  return results;
}
