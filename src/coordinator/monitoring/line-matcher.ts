// Matches log lines against a user's pattern in a child process (`davit match-lines`). The coordinator needs this for
// new lines of a followed log. A slow regex can run for hours and must not
// block the coordinator's event loop.

import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import type { LineMatcher } from "#api/backend/backend.ts";
import { DavitError } from "#core/base/errors.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import { compilePattern, MATCH_TIMEOUT_MS, SLOW_PATTERN_REASON } from "#core/logs/line-filter.ts";
import type { Clock } from "#ports/clock.ts";

/** One line of the child's input. The child responds with one line: a JSON list with a boolean for each text. */
type MatchRequest = { readonly grep: string; readonly ignoreCase: boolean; readonly texts: readonly string[] };

/** The child process is killed when `signal` aborts. */
export function startLineMatcher(
  clock: Pick<Clock, "after">,
  pattern: Omit<MatchRequest, "texts">,
  signal: AbortSignal,
): LineMatcher {
  const isCompiled = import.meta.url.includes("$bunfs");
  const script = isCompiled ? [] : [fileURLToPath(new URL("../../main.ts", import.meta.url))];
  const child = spawn(process.execPath, [...script, "match-lines"], {
    stdio: ["pipe", "pipe", "ignore"],
    killSignal: "SIGKILL",
    signal,
  });
  // Every failure of the child also ends its output, which is reported below.
  child.on("error", () => undefined);
  child.stdin.on("error", () => undefined);
  const responses = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const queue = new SerialQueue();
  let failure = "the process that matches the pattern has ended";
  return (texts) =>
    queue.run(async () => {
      const timer = clock.after(MATCH_TIMEOUT_MS, () => {
        failure = SLOW_PATTERN_REASON;
        child.kill("SIGKILL");
      });
      child.stdin.write(`${JSON.stringify({ ...pattern, texts } satisfies MatchRequest)}\n`);
      const response = await responses.next();
      timer.cancel();
      if (response.done === true) throw new DavitError("unavailable", `the search was stopped: ${failure}`);
      return JSON.parse(response.value) as readonly boolean[];
    });
}

/** Runs `davit match-lines` until its input ends. Resolves with the exit code. */
export async function runLineMatcher(): Promise<number> {
  for await (const line of createInterface({ input: process.stdin })) {
    const { grep, ignoreCase, texts } = JSON.parse(line) as MatchRequest;
    const pattern = compilePattern(grep, ignoreCase);
    process.stdout.write(`${JSON.stringify(texts.map((text) => pattern.test(text)))}\n`);
  }
  return 0;
}
