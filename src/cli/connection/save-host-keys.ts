// Adds host keys to the user's known_hosts files.

import { appendFileSync, mkdirSync } from "node:fs";
import { dirname } from "node:path";
import { DavitError, reasonOf } from "#core/base/errors.ts";
import { readFileOrEmpty } from "#ssh/base/local-file.ts";

export function saveHostKeys(keys: readonly { readonly file: string; readonly knownHostsLine: string }[]): void {
  for (const { file, knownHostsLine } of keys) {
    try {
      mkdirSync(dirname(file), { recursive: true, mode: 0o700 });
      const lineBreak = /[^\n]$/.test(readFileOrEmpty(file)) ? "\n" : "";
      appendFileSync(file, `${lineBreak}${knownHostsLine}\n`, { mode: 0o600 });
    } catch (cause) {
      throw new DavitError("storage_failed", `cannot write ${file}: ${reasonOf(cause)}`, {
        hint: "check its permissions and the free space. No host was changed",
        cause,
      });
    }
  }
}
