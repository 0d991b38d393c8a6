// Runs async calls one at a time. Each starts when the previous one has resolved or rejected.

export class SerialQueue {
  #last: Promise<unknown> = Promise.resolve();

  run<Result>(call: () => Promise<Result>): Promise<Result> {
    const running = this.#last.then(call);
    this.#last = running.catch(() => undefined);
    return running;
  }
}
