// Sends requests over a stream, one at a time, and waits for the reply to each. A channel connects on demand, and
// closes the stream if a reply is late. The primary coordinator uses channels to talk to its standby. Both also use
// channels to talk to the witness, the agent that breaks ties between them.

import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type { Clock } from "#ports/clock.ts";
import type { PeerStream } from "#ports/pair.ts";

/** An open stream that keeps received messages until `next` reads them. */
export class BufferedStream<Out, In> {
  readonly #stream: PeerStream<Out, In>;
  readonly #clock: Clock;
  #received: In[] = [];
  #wake = (): void => undefined;
  #closeReason: string | undefined;

  constructor(stream: PeerStream<Out, In>, clock: Clock) {
    this.#stream = stream;
    this.#clock = clock;
    stream.onClose((reason) => this.#markClosed(reason));
    stream.onFrame((message) => {
      // Keep only the newest messages, so that the peer cannot make the buffer grow without limit.
      this.#received = [...this.#received.slice(-3), message];
      this.#wake();
    });
  }

  get isOpen(): boolean {
    return this.#closeReason === undefined;
  }

  send(message: Out): void {
    if (this.isOpen) this.#stream.send(message);
  }

  /** Resolves with the next message that matches, and drops earlier ones. Rejects with `unavailable`. */
  async next(matches: (message: In) => boolean, timeoutMs: number): Promise<In> {
    const timer = this.#clock.after(timeoutMs, () => this.close(`no answer within ${timeoutMs / 1_000} s`));
    try {
      for (;;) {
        const found = this.#received.splice(0).find(matches);
        if (found !== undefined) return found;
        if (this.#closeReason !== undefined) throw new DavitError("unavailable", this.#closeReason);
        await new Promise<void>((resolve) => (this.#wake = resolve));
      }
    } finally {
      timer.cancel();
    }
  }

  close(reason: string): void {
    if (!this.isOpen) return;
    this.#markClosed(reason);
    this.#stream.close(reason);
  }

  #markClosed(reason: string): void {
    this.#closeReason ??= reason;
    this.#wake();
  }
}

export class Channel<Out, In extends object> {
  readonly #open: () => Promise<BufferedStream<Out, In>>;
  readonly #queue = new SerialQueue();
  #stream: BufferedStream<Out, In> | undefined;
  #seq = 0;
  #endReason: string | undefined;

  constructor(open: () => Promise<BufferedStream<Out, In>>) {
    this.#open = open;
  }

  /** `buildRequest` is called right before sending. The timeout does not include the time to connect. */
  call(buildRequest: (seq: number) => Out, timeoutMs: number): Promise<In> {
    return this.#queue.run(async () => {
      if (this.#endReason === undefined && this.#stream?.isOpen !== true) this.#stream = await this.#open();
      const stream = this.#stream;
      if (this.#endReason !== undefined || stream === undefined) {
        this.disconnect("no longer needed");
        throw new DavitError("unavailable", this.#endReason ?? "not connected");
      }
      const seq = ++this.#seq;
      stream.send(buildRequest(seq));
      // A reply without `seq` is a refusal, which answers any request.
      return await stream.next((reply) => !("seq" in reply) || reply.seq === seq, timeoutMs);
    });
  }

  /** Closes the stream. The next call opens another. */
  disconnect(reason: string): void {
    this.#stream?.close(reason);
  }

  /** Closes the stream for good. */
  end(reason: string): void {
    this.#endReason = reason;
    this.disconnect(reason);
  }
}
