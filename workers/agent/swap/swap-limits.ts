// Keeps the host's services and containers out of davit's swap, so that they run as on a host without swap, and a wake
// never waits for the agent, the proxy or Docker. The limits are written to the cgroups, and to no setting that would
// outlast a reboot. Slices get none, because the tasks that may use the swap start in them.

import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { readTextOrEmpty, tryRead } from "#disk/read-file.ts";
import { replaceFileSync } from "#disk/replace-file.ts";

/** The cgroup of a unit of systemd, or one with a container's ID in its name. */
const UNIT_PATTERN = /[0-9a-f]{64}|\.(service|scope)$/;
const CONTAINER_ID_PATTERN = /[0-9a-f]{64}/;
/** Docker's containers are at most three levels deep. */
const MAX_DEPTH = 4;

export class SwapLimits {
  readonly #cgroups: string;
  readonly #isV2: boolean;
  readonly #savedPath: string;

  /**
   * `savedPath` is a file that a reboot deletes. Each of its lines has an earlier value and the path of that limit. A
   * later agent reads it, and so does src/ssh/host-files/remove.sh.
   */
  constructor(cgroupRoot: string, savedPath: string) {
    this.#isV2 = existsSync(`${cgroupRoot}/cgroup.controllers`);
    this.#cgroups = this.#isV2 ? cgroupRoot : `${cgroupRoot}/memory`;
    this.#savedPath = savedPath;
  }

  hasAccounting(): boolean {
    return existsSync(
      `${this.#cgroups}/${this.#isV2 ? "system.slice/memory.swap.max" : "memory.memsw.usage_in_bytes"}`,
    );
  }

  reserveFor(containerIds: ReadonlySet<string>): void {
    const file = this.#isV2 ? "memory.swap.max" : "memory.swappiness";
    this.#limitOnly(otherUnitsIn(this.#cgroups, containerIds, MAX_DEPTH).map((cgroup) => `${cgroup}/${file}`));
  }

  restore(): void {
    this.#limitOnly([]);
  }

  /** A cgroup can disappear at any moment, so failed reads and writes of limits are ignored. */
  #limitOnly(paths: readonly string[]): void {
    const savedText = readTextOrEmpty(this.#savedPath);
    const saved = new Map(savedText.matchAll(/^(\w+) (.+)$/gm).map(([, value = "", path = ""]) => [path, value]));
    for (const [path, value] of saved) if (!paths.includes(path) && readLimit(path) === "0") writeLimit(path, value);
    const open = new Map(paths.map((path) => [path, readLimit(path)] as const).filter(([, value]) => isOpen(value)));
    const text = paths
      .flatMap((path) => {
        const value = open.get(path) ?? saved.get(path);
        return value === undefined ? [] : `${value} ${path}\n`;
      })
      .join("");
    if (text !== savedText && text === "") rmSync(this.#savedPath);
    else if (text !== savedText) replaceFileSync(this.#savedPath, text, { isSynced: false });
    for (const path of open.keys()) writeLimit(path, "0");
  }
}

function otherUnitsIn(cgroup: string, containerIds: ReadonlySet<string>, depth: number): readonly string[] {
  const entries = depth === 0 ? [] : (tryRead(() => readdirSync(cgroup, { withFileTypes: true })) ?? []);
  return entries
    .filter((entry) => entry.isDirectory() && !containerIds.has(CONTAINER_ID_PATTERN.exec(entry.name)?.[0] ?? ""))
    .flatMap(({ name }) =>
      UNIT_PATTERN.test(name) ? `${cgroup}/${name}` : otherUnitsIn(`${cgroup}/${name}`, containerIds, depth - 1),
    );
}

function isOpen(limit: string): boolean {
  return limit !== "" && limit !== "0";
}

function readLimit(path: string): string {
  return readTextOrEmpty(path).trim();
}

function writeLimit(path: string, value: string): void {
  tryRead(() => writeFileSync(path, value));
}
