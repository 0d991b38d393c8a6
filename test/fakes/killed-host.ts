// Runs davit's host scripts on this machine and kills them just before the Nth program that they start. The disk is
// then in the state that a crash, a lost connection or Ctrl-C would leave.

import { spawnSync } from "node:child_process";
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { HostCommands } from "#ports/host-shell.ts";

/**
 * A wrapper that counts the programs a script starts and kills the whole script at number KILL_AT. The programs of a
 * pipeline may count as one.
 */
const COUNTING_WRAPPER = `#!/bin/sh
echo "$0" >> "$STARTED"
at=0
while read -r _; do at=$((at + 1)); done < "$STARTED"
[ "$at" -lt "$KILL_AT" ] || kill -KILL 0
PATH=\${PATH#*:}
exec "\${0##*/}" "$@"
`;

export class KilledHost {
  /** A folder that scripts may write to. It is removed after the tests. */
  readonly folder = mkdtempSync(join(tmpdir(), "davit-killed-"));
  /** The next script is killed when it starts the program with this number. */
  killAt = Infinity;

  /** `programs` are the system programs to count. `own` are shell scripts that add or replace programs on the host. */
  constructor(programs: readonly string[], own: Readonly<Record<string, string>> = {}) {
    for (const name of ["counted", "own"]) mkdirSync(join(this.folder, name));
    this.#writeExecutable(join("counted", ".counted"), COUNTING_WRAPPER);
    for (const [name, script] of Object.entries(own)) this.#writeExecutable(join("own", name), script);
    for (const name of [...programs, ...Object.keys(own)]) symlinkSync(".counted", join(this.folder, "counted", name));
  }

  #writeExecutable(path: string, script: string): void {
    writeFileSync(join(this.folder, path), script);
    chmodSync(join(this.folder, path), 0o755);
  }

  readonly shell: HostCommands = {
    target: "n1",
    exec: async (argv, { stdin = "" } = {}) => {
      const started = join(this.folder, "started");
      rmSync(started, { force: true });
      const { status, stdout, stderr } = spawnSync("setsid", argv, {
        input: stdin,
        encoding: "utf8",
        env: {
          PATH: [join(this.folder, "counted"), join(this.folder, "own"), process.env["PATH"]].join(":"),
          STARTED: started,
          KILL_AT: String(Math.min(this.killAt, 1_000)),
          FOLDER: this.folder,
        },
      });
      return { exitCode: status ?? 137, stdout, stderr };
    },
  };

  /** The number of programs that the last script started. */
  get started(): number {
    const path = join(this.folder, "started");
    return existsSync(path) ? readFileSync(path, "utf8").split("\n").length - 1 : 0;
  }
}
