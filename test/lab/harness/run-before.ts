// Lets a test act at the moment when davit starts a program on a host.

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

/** A command that succeeds while a container of its host is frozen, with either version of cgroups. */
export const IS_FROZEN =
  "grep -rqsx -e FROZEN -e FREEZING -e 1 --include=freezer.state --include=cgroup.freeze /sys/fs/cgroup";
