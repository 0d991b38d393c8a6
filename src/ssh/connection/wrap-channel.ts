// Wraps an SSH channel in a stream that closes as soon as it is destroyed. A channel itself closes only when the other
// side confirms that, and a jump host confirms only after it has delivered all data, which a dead node never accepts.

import { Duplex } from "node:stream";
import { callbackify } from "node:util";

export function writeTo(stream: Duplex, bytes: Uint8Array): Promise<void> {
  return new Promise((resolve, reject) => void stream.write(bytes, (error) => (error ? reject(error) : resolve())));
}

/** `send` writes to the channel. It may delay the data. */
export function wrapChannel(channel: Duplex, send: typeof writeTo = writeTo): Duplex {
  const stream = new Duplex({
    read: () => void channel.resume(),
    write: (bytes: Uint8Array, _encoding, done) => callbackify(send)(channel, bytes, done),
    final: (done) => (channel.end(), done()),
    destroy: (error, done) => (channel.resume().destroy(), done(error)),
  });
  channel.on("data", (bytes: Uint8Array) => {
    if (!stream.destroyed && !stream.push(bytes)) channel.pause();
  });
  channel.on("end", () => stream.push(null));
  channel.on("error", (error) => stream.destroy(error));
  // The reader still gets the data that has arrived.
  channel.on("close", () => {
    if (stream.readableEnded || !channel.readableEnded) stream.destroy();
    else stream.once("end", () => stream.destroy());
  });
  // An `error` event without a listener would crash the process.
  return stream.on("error", () => undefined);
}
