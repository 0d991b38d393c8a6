// Runs async calls one at a time. Each starts when the previous one has resolved or rejected.

export class SerialQueue {
  #lastCall: Promise<unknown> = Promise.resolve();

  run<Result>(call: () => Promise<Result>): Promise<Result> {
    const result = this.#lastCall.then(call);
    this.#lastCall = result.catch(() => undefined);
    return result;
  }
}
