// Saves the round trip that opens a stream: while one request runs, the streams for the next ones are being opened.

import type { Duplex } from "node:stream";

/** The requests of a command follow each other sooner. The server closes an idle connection only much later. */
const SPARE_LIFETIME_MS = 5_000;
/** Enough for the requests that a command sends at once, after its first ones. */
const SPARE_COUNT = 6;

type Spare = { readonly stream: Promise<Duplex | undefined>; readonly timer: ReturnType<typeof setTimeout> };

/** Returns a function like `open`. `openSpare` is the same, but may fail where `open` would find another way. */
export function withSpareStreams(open: () => Promise<Duplex>, openSpare: () => Promise<Duplex>): () => Promise<Duplex> {
  const spares = new Set<Spare>();
  const addSpare = (): void => {
    const expire = (): void => {
      spares.delete(spare);
      void spare.stream.then((stream) => stream?.resume().destroy());
    };
    const spare = {
      stream: openSpare().then(watchEnd, () => undefined),
      timer: setTimeout(expire, SPARE_LIFETIME_MS).unref(),
    };
    spares.add(spare);
  };
  const take = async (): Promise<Duplex> => {
    const [spare] = spares;
    if (spare === undefined) return await open();
    spares.delete(spare);
    clearTimeout(spare.timer);
    const stream = await spare.stream;
    if (stream?.readable === true && stream.writable) return stream;
    stream?.destroy();
    return await open();
  };
  return () => {
    const stream = take();
    while (spares.size < SPARE_COUNT) addSpare();
    return stream;
  };
}

/** A stream reports its end only while it is read. No data is lost, because an HTTP server never speaks first. */
function watchEnd(stream: Duplex): Duplex {
  return stream.on("error", () => undefined).resume();
}
