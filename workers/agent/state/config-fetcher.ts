// Fetches configs from the coordinator over the control stream in chunks. The agent requests each chunk with a
// `configRequest` frame, and only after the previous chunk has arrived. Large configs therefore do not delay heartbeats
// and lease renewals. Configs are fetched one at a time, because three queued chunks would make the coordinator close
// the stream. A fetcher belongs to one session with the coordinator. When that session ends, all fetches fail.

import { DavitError } from "#core/base/errors.ts";
import { MAX_CONFIG_BYTES } from "#core/model/services/mounts.ts";
import type { ConfigPart, ConfigUnavailable, ConfigRequest } from "#core/protocol/frames.ts";
import type { Clock, Timer } from "#ports/clock.ts";

/** A fetch fails if the next chunk does not arrive within this time. */
export const CHUNK_TIMEOUT_MS = 20_000;
/** The length of the largest allowed config in Base64, the encoding in which configs are sent. */
const MAX_CONFIG_CHARS = Math.ceil(MAX_CONFIG_BYTES / 3) * 4;

type PendingFetch = {
  /** The Base64 text received so far. */
  text: string;
  /** Absent while the fetch is queued. */
  timer?: Timer;
  /** True if the contents have arrived over the separate connection for bulk data (see `complete`). */
  isComplete?: boolean;
  /** True if the coordinator sends the contents only over that connection. The next fetch does not wait for them. */
  isSentAsBlob?: boolean;
  readonly resolve: (bytes: Uint8Array) => void;
  readonly reject: (error: DavitError) => void;
};

export class ConfigFetcher {
  readonly #send: (frame: ConfigRequest) => void;
  readonly #clock: Clock;
  readonly #fetches = new Map<string, PendingFetch>();

  constructor(send: (frame: ConfigRequest) => void, clock: Clock) {
    this.#send = send;
    this.#clock = clock;
  }

  /**
   * Returns the contents of a config. Rejects with `not_found` if the coordinator does not provide it, and with
   * `unavailable` on other failures.
   */
  fetch(configId: string): Promise<Uint8Array> {
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    this.#fail(configId, "unavailable", "a newer request replaced this one");
    this.#fetches.set(configId, { text: "", resolve, reject });
    this.#startNext();
    return promise;
  }

  /**
   * Handles the coordinator's response. Ignores chunks that no active fetch is waiting for. `frame.length` is the
   * length of the config's whole Base64 text, not of this chunk.
   */
  handleFrame(frame: ConfigPart | ConfigUnavailable): void {
    const fetch = this.#fetches.get(frame.configId);
    if (fetch?.timer === undefined) return;
    if (frame.type === "configUnavailable" && frame.isSentAsBlob === true) {
      fetch.isSentAsBlob = true;
      return this.#startNext();
    }
    if (frame.type === "configUnavailable")
      return this.#fail(frame.configId, "not_found", "the coordinator does not have it for this node");
    if (frame.offset !== fetch.text.length) return;
    fetch.text += frame.data;
    if (frame.length > MAX_CONFIG_CHARS || (frame.data === "" && fetch.text.length < frame.length))
      return this.#fail(frame.configId, "unavailable", "the coordinator sent an invalid config chunk");
    fetch.timer.cancel();
    if (fetch.text.length < frame.length && fetch.isComplete !== true) {
      fetch.timer = this.#startTimeout(frame.configId);
      return this.#send({ type: "configRequest", configId: frame.configId, offset: fetch.text.length });
    }
    this.#fetches.delete(frame.configId);
    fetch.resolve(Buffer.from(fetch.text, "base64"));
    this.#startNext();
  }

  /**
   * Ends a fetch with contents that have arrived over the separate connection for bulk data. If a chunk was already
   * requested, the next fetch still waits for it, so that only one chunk is in transit.
   */
  complete(configId: string, bytes: Uint8Array): void {
    const fetch = this.#fetches.get(configId);
    if (fetch === undefined) return;
    fetch.isComplete = true;
    if (fetch.timer === undefined) this.#fetches.delete(configId);
    fetch.resolve(bytes);
  }

  #startNext(): void {
    const first = [...this.#fetches].find(([, { isSentAsBlob }]) => isSentAsBlob !== true);
    if (first === undefined || first[1].timer !== undefined) return;
    const [configId, fetch] = first;
    fetch.timer = this.#startTimeout(configId);
    this.#send({ type: "configRequest", configId, offset: 0 });
  }

  /** Fails all fetches because the session has ended. */
  failAll(reason: string): void {
    // fail them in reverse order, so that no queued fetch is started
    for (const config of [...this.#fetches.keys()].toReversed()) this.#fail(config, "unavailable", reason);
  }

  #startTimeout(configId: string): Timer {
    return this.#clock.after(CHUNK_TIMEOUT_MS, () =>
      this.#fail(configId, "unavailable", `the coordinator sent nothing for ${CHUNK_TIMEOUT_MS / 1_000} s`),
    );
  }

  #fail(configId: string, code: "not_found" | "unavailable", reason: string): void {
    const fetch = this.#fetches.get(configId);
    if (fetch === undefined) return;
    this.#fetches.delete(configId);
    fetch.timer?.cancel();
    fetch.reject(new DavitError(code, `cannot fetch config ${shortId(configId)}: ${reason}`));
    this.#startNext();
  }
}

function shortId(configId: string): string {
  return configId.slice(0, 12);
}
