// Buffers the items of one stream for the dashboard page. The next batch is sent only after the page has handled the
// previous batch. So a flood of log lines neither freezes the tab nor delays its other calls. If the buffer is full,
// the oldest items are dropped and their number is reported to the page.

/** Buffer limit: tens of thousands of log lines, which is more than the page keeps. */
const MAX_BUFFERED_CHARS = 4 * 1024 * 1024;

type Send = (items: readonly unknown[], droppedCount: number) => void;

export class Outbox {
  readonly #send: Send;
  #buffer: { readonly item: unknown; readonly chars: number }[] = [];
  #bufferedChars = 0;
  #droppedCount = 0;
  #isPageBusy = false;
  #isCancelled = false;
  #onBufferSpace: () => void = () => undefined;

  constructor(send: Send) {
    this.#send = send;
  }

  push(item: unknown): void {
    const chars = JSON.stringify(item).length;
    this.#buffer.push({ item, chars });
    this.#bufferedChars += chars;
    while (this.#bufferedChars > MAX_BUFFERED_CHARS && this.#buffer.length > 1) {
      this.#bufferedChars -= this.#buffer.shift()?.chars ?? 0;
      this.#droppedCount += 1;
    }
    if (!this.#isPageBusy) this.flush();
  }

  /** Resolves when the buffer is at most half full. A sender that awaits this after each item loses no items. */
  async waitForBufferSpace(): Promise<void> {
    if (this.#isCancelled || this.#bufferedChars <= MAX_BUFFERED_CHARS / 2) return;
    await new Promise<void>((resolve) => (this.#onBufferSpace = resolve));
  }

  /** Ends the current wait and disables later ones. Called when the page will request no more items. */
  stopWaiting(): void {
    this.#isCancelled = true;
    this.#onBufferSpace();
  }

  /** Sends the buffered items. Called when the page asks for more, and when the stream ends. */
  flush(): void {
    const items = this.#buffer.map(({ item }) => item);
    this.#isPageBusy = items.length > 0;
    if (this.#isPageBusy) this.#send(items, this.#droppedCount);
    this.#buffer = [];
    this.#bufferedChars = 0;
    this.#droppedCount = 0;
    this.#onBufferSpace();
  }
}
