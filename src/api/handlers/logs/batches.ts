// Turns a function that reports items through a callback into an iterator over batches of items. The function is paused
// while a full batch waits, so a slow consumer slows down the source and memory use stays bounded.

/** If a promise is returned, the caller must wait for it before reporting the next item. */
export type OnItem<Item> = (item: Item) => Promise<void> | undefined;

/** Log lines have at most 64 KiB, and usually about 100 bytes. */
const MAX_BATCH_ITEMS = 500;

/** Yields all items, and then throws if `read` has failed. `read` is aborted when the consumer stops. */
export async function* toBatches<Item>(
  read: (onItem: OnItem<Item>, signal: AbortSignal) => Promise<void>,
  signal: AbortSignal,
): AsyncGenerator<readonly Item[]> {
  const abortController = new AbortController();
  const items: Item[] = [];
  let itemOrEnd = Promise.withResolvers<void>();
  let batchTaken = Promise.withResolvers<void>();
  let hasEnded = false;
  const onItem: OnItem<Item> = (item) => {
    itemOrEnd.resolve();
    return items.push(item) < MAX_BATCH_ITEMS ? undefined : batchTaken.promise;
  };
  const onEnd = (): void => {
    hasEnded = true;
    itemOrEnd.resolve();
  };
  const reading = read(onItem, AbortSignal.any([signal, abortController.signal]));
  reading.then(onEnd, onEnd);
  try {
    for (;;) {
      if (items.length === 0 && hasEnded) return await reading;
      if (items.length === 0) await itemOrEnd.promise;
      const batch = items.splice(0);
      batchTaken.resolve();
      [itemOrEnd, batchTaken] = [Promise.withResolvers(), Promise.withResolvers()];
      yield batch;
    }
  } finally {
    abortController.abort();
    batchTaken.resolve();
  }
}
