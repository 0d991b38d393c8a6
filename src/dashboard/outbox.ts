// Items of one stream on their way to the page. The next batch goes out when the page has handled the last one, so a flood of log lines
// neither freezes the tab nor delays its other calls. Beyond a limit the oldest items are dropped, and the page is told.

/** Some ten thousand lines: more than the page keeps. */
const MAX_WAITING_CHARS = 4 * 1024 * 1024;

type Send = (items: readonly unknown[], skipped: number) => void;

export class Outbox {
  readonly #send: Send;
  #waiting: { readonly item: unknown; readonly chars: number }[] = [];
  #chars = 0;
  #skipped = 0;
  #isPageBusy = false;

  constructor(send: Send) {
    this.#send = send;
  }

  push(item: unknown): void {
    const chars = JSON.stringify(item).length;
    this.#waiting.push({ item, chars });
    this.#chars += chars;
    while (this.#chars > MAX_WAITING_CHARS && this.#waiting.length > 1) {
      this.#chars -= this.#waiting.shift()?.chars ?? 0;
      this.#skipped += 1;
    }
    if (!this.#isPageBusy) this.flush();
  }

  /** Sends what waits: the page asked for more, or the stream ends. */
  flush(): void {
    const items = this.#waiting.map(({ item }) => item);
    this.#isPageBusy = items.length > 0;
    if (this.#isPageBusy) this.#send(items, this.#skipped);
    this.#waiting = [];
    this.#chars = 0;
    this.#skipped = 0;
  }
}
