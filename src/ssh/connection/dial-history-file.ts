// Lets a user's commands share what they know of the hosts' rate limits, because each command dials only once. The file
// is a cache: without it, a command that meets a limit fails instead of waiting.

import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import type { DialHistories } from "./dial-policy.ts";
import { type DialHistory, isRecent } from "./dial-rules.ts";

export function userDialHistories({
  XDG_CACHE_HOME,
  HOME,
}: Readonly<Record<string, string | undefined>>): DialHistories {
  const folder = XDG_CACHE_HOME || (HOME && join(HOME, ".cache"));
  if (!folder) return new Map();
  const path = join(folder, "davit", "ssh-connections.json");
  return {
    get: (server) => readRecent(path).get(server),
    set: (server, history) => {
      try {
        mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
        writeFileSync(`${path}.${process.pid}`, JSON.stringify([...readRecent(path).set(server, history)]), {
          mode: 0o600,
        });
        renameSync(`${path}.${process.pid}`, path);
      } catch {
        // A read-only home folder must not stop a command.
      }
    },
  };
}

function readRecent(path: string): Map<string, DialHistory> {
  try {
    const entries = JSON.parse(readFileSync(path, "utf8")) as readonly (readonly [string, DialHistory])[];
    const matters = ({ acceptedAtMs, limitedAtMs = 0 }: DialHistory): boolean =>
      acceptedAtMs.concat(limitedAtMs).some((atMs) => isRecent(atMs, Date.now()));
    return new Map(entries.filter(([, history]) => matters(history)));
  } catch {
    return new Map();
  }
}
