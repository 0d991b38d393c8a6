// Lets a test act at the moment when davit starts a program on a host.

import { randomUUID } from "node:crypto";
import { quoteArgv } from "#ssh/base/quote.ts";
import type { Lab } from "./lab.ts";

/** Runs `script` before each call of the program whose arguments contain `text`, until /usr/local/bin/PROGRAM is removed. */
export function runBeforeProgram(
  lab: Lab,
  host: string,
  program: string,
  text: string,
  script: string,
): Promise<string> {
  const lines = ["#!/bin/sh", `case "$*" in *"${text}"*) ${script};; esac`, `exec /usr/bin/${program} "$@"`];
  const path = `/usr/local/bin/${program}`;
  return lab.on(host, `${quoteArgv(["printf", "%s\\n", ...lines])} > ${path}; chmod +x ${path}`);
}

/** Like `runBeforeProgram`, but only for the first of these calls. Several of them may start at the same time. */
export const runOnceBeforeProgram: typeof runBeforeProgram = (lab, host, program, text, script) =>
  runBeforeProgram(lab, host, program, text, `mkdir /run/once-${randomUUID()} 2>/dev/null && { ${script}; }`);

/** A command that succeeds while a container of its host is frozen, with either version of cgroups. */
export const IS_FROZEN =
  "grep -rqsx -e FROZEN -e FREEZING -e 1 --include=freezer.state --include=cgroup.freeze /sys/fs/cgroup";
