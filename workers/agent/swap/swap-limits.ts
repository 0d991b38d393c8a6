// Writes the limits of cgroup v2 that davit's swap needs. They keep the host's services and containers out of it, so
// that they run as on a host without swap, and a wake never waits for the agent, the proxy or Docker. The limits are
// written to the cgroups, and to no setting that would outlast a reboot.

import { existsSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { totalmem } from "node:os";
import { readTextOrEmpty, tryRead } from "#disk/read-file.ts";
import { replaceFileSync } from "#disk/replace-file.ts";
import { STACK_SLICE } from "../engine/create-body.ts";
import type { StackSlice } from "./swap-gate.ts";
import { writeAndReclaim } from "./swap-out.ts";

export class SwapLimits implements StackSlice {
  readonly #root: string;
  readonly #cgroups: string;
  readonly #slice: string;
  readonly #savedPath: string;

  /**
   * `root` contains /proc and /sys. `savedPath` is a file that a reboot deletes. Each of its lines has an earlier value
   * and the path of that limit. A later agent reads it, and so does src/ssh/host-files/remove.sh.
   */
  constructor(root: string, savedPath: string) {
    this.#root = root;
    this.#cgroups = `${root}/sys/fs/cgroup`;
    this.#slice = `${this.#cgroups}/${STACK_SLICE}`;
    this.#savedPath = savedPath;
  }

  /** Only with this option does a slice's `memory.min` protect the containers in it. */
  hasCgroupV2(): boolean {
    return / \/sys\/fs\/cgroup cgroup2 \S*memory_recursiveprot/.test(readTextOrEmpty(`${this.#root}/proc/mounts`));
  }

  hasAccounting(): boolean {
    return existsSync(`${this.#cgroups}/system.slice/memory.swap.max`);
  }

  reserve(): void {
    const entries = tryRead(() => readdirSync(this.#cgroups, { withFileTypes: true })) ?? [];
    const others = entries.filter((entry) => entry.isDirectory() && entry.name !== STACK_SLICE);
    this.#limitOnly(others.map(({ name }) => `${this.#cgroups}/${name}/memory.swap.max`));
  }

  restore(): void {
    this.#limitOnly([]);
  }

  read(): ReturnType<StackSlice["read"]> {
    const stat = readTextOrEmpty(`${this.#slice}/memory.stat`);
    const cached = stat.matchAll(/^(?:active_file|inactive_file|slab_reclaimable) (\d+)$/gm);
    const allBytes = Number(readLimit(`${this.#slice}/memory.current`));
    const limit = readLimit(`${this.#slice}/memory.high`);
    return {
      ownBytes: cached.reduce((rest, [, bytes]) => rest - Number(bytes), allBytes),
      limitBytes: /^\d+$/.test(limit) ? Number(limit) : Infinity,
    };
  }

  /** The kernel leaves protected memory alone when the host lacks memory. It is protected before it can be swapped. */
  setGate(state: Parameters<StackSlice["setGate"]>[0]): void {
    const write = (file: string, value: string): void => writeLimit(`${this.#slice}/${file}`, value);
    if (state === "open") write("memory.min", String(totalmem()));
    write("memory.swap.max", state === "closed" ? "0" : "max");
    if (state !== "open") write("memory.min", "0");
  }

  async setLimit(bytes: number): Promise<void> {
    const path = `${this.#slice}/memory.high`;
    if (bytes === Infinity) writeLimit(path, "max");
    else if (existsSync(path)) await writeAndReclaim(path, String(bytes));
  }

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

function isOpen(limit: string): boolean {
  return limit !== "" && limit !== "0";
}

function readLimit(path: string): string {
  return readTextOrEmpty(path).trim();
}

/** A cgroup can disappear at any moment, so a failure is ignored. */
function writeLimit(path: string, value: string): void {
  tryRead(() => writeFileSync(path, value));
}
