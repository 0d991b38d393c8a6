// Measures API response times for the scale test, in a separate process so that other work does not distort them.
// Usage: `bun reader.ts API-SOCKET`, with JSON lines for commands on stdin and responses on stdout.

import { serveCommands } from "./command-lines.ts";
import type { ReaderCommand, ReadLatencies } from "./messages.ts";

const [apiPath = ""] = process.argv.slice(2);

/** Sends a request every `everyMs` for `forMs`. Slow responses do not lower the request rate. */
async function read(path: string, everyMs: number, forMs: number): Promise<ReadLatencies> {
  const times: number[] = [];
  const failures: string[] = [];
  const asked: Promise<void>[] = [];
  const startedMs = performance.now();
  const timeRequest = async (): Promise<void> => {
    const beganMs = performance.now();
    try {
      const answer = await fetch(`http://api${path}`, { unix: apiPath });
      await answer.arrayBuffer();
      if (!answer.ok) failures.push(`${answer.status}`);
    } catch (error) {
      failures.push(String(error));
    }
    times.push(performance.now() - beganMs);
  };
  while (performance.now() - startedMs < forMs) {
    asked.push(timeRequest());
    await Bun.sleep(everyMs);
  }
  await Promise.all(asked);
  times.sort((a, b) => a - b);
  const at = (part: number): number => times[Math.min(times.length - 1, Math.floor(times.length * part))] ?? 0;
  return { path, count: times.length, failures: failures.length, p50: at(0.5), p99: at(0.99), max: at(1) };
}

serveCommands((command) => {
  const { path, everyMs, forMs } = command as ReaderCommand;
  return read(path, everyMs, forMs);
});
console.log(JSON.stringify({ ready: true }));
