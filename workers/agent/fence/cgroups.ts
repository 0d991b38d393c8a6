// Creates and removes the parent cgroups of tasks with a lease (`on_lease_lost: stop`). If the agent or Docker fails
// to stop such a task, the watchdog kills the task through its cgroup. Each cgroup is named like a slice below
// system.slice, so it has the same path with both of Docker's cgroup drivers, and the same weight as any other
// container. With cgroup v1, the watchdog uses only the hierarchy of the freezer.

import { existsSync, readdirSync } from "node:fs";
import { mkdir, readdir, readFile, rmdir } from "node:fs/promises";
import { DavitError } from "#core/base/errors.ts";

const PARENT_SLICE = "system.slice";
const SLICE_PATTERN = /^system-davit_([0-9a-z]+)\.slice$/;

export function sliceName(taskId: string): string {
  return `system-davit_${taskId}.slice`;
}

/** Returns Docker's `CgroupParent` for a task. Throws if Docker does not put containers into cgroups. */
export function cgroupParentFor(taskId: string, driver: string | undefined): string {
  if (driver === "systemd") return sliceName(taskId);
  if (driver === "cgroupfs") return `/${PARENT_SLICE}/${sliceName(taskId)}`;
  throw new DavitError(
    "not_supported",
    `on_lease_lost: stop needs Docker's cgroup driver systemd or cgroupfs, but this node has ${driver ?? "none"}`,
  );
}

export class TaskCgroups {
  readonly #root: string;
  readonly #isV2: boolean;
  /** The folder that holds the cgroups that the watchdog freezes. */
  readonly slicePath: string;

  /** `root` is where the cgroups are mounted. */
  constructor(root: string) {
    this.#root = root;
    this.#isV2 = existsSync(`${root}/cgroup.controllers`);
    this.slicePath = this.#isV2 ? `${root}/${PARENT_SLICE}` : `${root}/freezer/${PARENT_SLICE}`;
  }

  pathOf(taskId: string): string {
    return `${this.slicePath}/${sliceName(taskId)}`;
  }

  /** Returns the IDs of the tasks that have a cgroup. */
  list(): readonly string[] {
    const names = existsSync(this.slicePath) ? readdirSync(this.slicePath) : [];
    return names.flatMap((name) => SLICE_PATTERN.exec(name)?.[1] ?? []);
  }

  async create(taskId: string): Promise<void> {
    await mkdir(this.pathOf(taskId), { recursive: true });
  }

  /** Whether the task's cgroup is frozen. No process can run in a frozen cgroup, even one that enters it later. */
  async isFrozen(taskId: string): Promise<boolean> {
    const path = `${this.pathOf(taskId)}/${this.#isV2 ? "cgroup.freeze" : "freezer.self_freezing"}`;
    return (await readFile(path, "utf8")).trim() === "1";
  }

  /**
   * Rejects if a process is still in the task's cgroups. The cgroup in `slicePath` is removed last, so that `list`
   * still returns the task after an interrupted removal.
   */
  async remove(taskId: string): Promise<void> {
    const hierarchies = this.#isV2 ? [] : (await readdir(this.#root)).filter((name) => name !== "freezer");
    for (const name of hierarchies) await removeTree(`${this.#root}/${name}/${PARENT_SLICE}/${sliceName(taskId)}`);
    await removeTree(this.pathOf(taskId));
  }
}

/** A cgroup's files cannot be deleted. They disappear with its folder. */
async function removeTree(path: string): Promise<void> {
  if (!existsSync(path)) return;
  for (const entry of await readdir(path, { withFileTypes: true }))
    if (entry.isDirectory()) await removeTree(`${path}/${entry.name}`);
  await rmdir(path);
}
