// Follows the body of a request to a serverless function as it arrives. Its size is limited, and the time that it
// takes is the client's, so it does not count towards the function's timeout.

type Timing = { readonly timeoutMs: number; readonly setTimer: (delayMs: number, run: () => void) => () => void };

export class Upload {
  readonly maxBytes: number;
  onProgress: (() => void) | undefined;
  #bytes = 0;

  constructor(maxBytes: number) {
    this.maxBytes = maxBytes;
  }

  get isTooLarge(): boolean {
    return this.#bytes > this.maxBytes;
  }

  /** Counts a part of the body. Returns false beyond the limit. */
  add(bytes: number): boolean {
    this.#bytes += bytes;
    this.onProgress?.();
    return !this.isTooLarge;
  }
}

/** Starts a request's timeout, and starts it again with each part of the upload. Returns a function that cancels it. */
export function startTimeout(
  { setTimer, timeoutMs }: Timing,
  upload: Upload | undefined,
  onTimeout: () => void,
): () => void {
  let cancel = setTimer(timeoutMs, onTimeout);
  if (upload === undefined) return cancel;
  upload.onProgress = () => {
    cancel();
    cancel = setTimer(timeoutMs, onTimeout);
  };
  return () => {
    upload.onProgress = undefined;
    cancel();
  };
}
