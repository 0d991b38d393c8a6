// Prints the demo's progress: each step with its duration, and each check with its result. Counts passed and failed
// checks.

import { styleText } from "node:util";

export type CheckResult = { readonly holds: boolean; readonly detail?: string };

export class Reporter {
  readonly #startedMs = performance.now();
  #passed = 0;
  #failed = 0;

  get passed(): number {
    return this.#passed;
  }

  get failed(): number {
    return this.#failed;
  }

  print(text: string): void {
    console.log(text);
  }

  section(title: string): void {
    console.log(`\n${styleText("bold", title)}`);
  }

  /** Runs a step and prints how long it took. */
  async step<Value>(what: string, work: () => Promise<Value>): Promise<Value> {
    const started = performance.now();
    console.log(`${this.#timestamp()} ${what} …`);
    const value = await work();
    console.log(`${this.#timestamp()} ${what}: ${seconds(performance.now() - started)}`);
    return value;
  }

  /** Runs a check and prints its result. A failed check does not abort the demo. */
  async check(sentence: string, evaluate: () => Promise<CheckResult>): Promise<void> {
    const { holds, detail } = await evaluate().catch((error: unknown): CheckResult => ({
      holds: false,
      detail: String(error),
    }));
    if (holds) this.#passed++;
    else this.#failed++;
    const mark = holds ? styleText("green", "✓") : styleText("red", "✗");
    console.log(`${this.#timestamp()}   ${mark} ${sentence}${detail === undefined ? "" : ` (${detail})`}`);
  }

  /** Prints the output of a child process, indented. */
  printOutput = (text: string): void => {
    const lines = text.split("\n").filter((line) => line.trim() !== "");
    for (const line of lines) console.log(`           ${styleText("dim", line)}`);
  };

  #timestamp(): string {
    return styleText("dim", `[${seconds(performance.now() - this.#startedMs).padStart(7)}]`);
  }
}

export function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`;
}
