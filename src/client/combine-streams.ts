// Combines several streams of lists into one, for a request that is split because its URL would be too long.

/**
 * Yields the latest lists of all streams as one list, once each stream has sent one. Ends when all have ended. The caller
 * must close the streams if this throws or is left early.
 */
export async function* combineLatest<Item>(
  streams: readonly AsyncIterator<readonly Item[]>[],
): AsyncGenerator<readonly Item[]> {
  type Stream = (typeof streams)[number];
  const read = async (stream: Stream) => ({ stream, result: await stream.next() });
  const pending = new Map(streams.map((stream) => [stream, read(stream)]));
  const latest = new Map<Stream, readonly Item[]>();
  while (pending.size > 0) {
    const { stream, result } = await Promise.race(pending.values());
    pending.delete(stream);
    if (result.done === true) continue;
    latest.set(stream, result.value);
    if (latest.size === streams.length) yield streams.flatMap((one) => latest.get(one) ?? []);
    pending.set(stream, read(stream));
  }
}
