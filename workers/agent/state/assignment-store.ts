// Stores the last task assignments that the node received. Their version consists of an epoch (one run of the
// coordinator) and a generation (a change counter). Changes arrive as deltas, which are applied in version order and
// written to disk before the agent acts on them. Registry logins are kept on tmpfs only.

import { taskSectionKey } from "#core/assignments/assignments.ts";
import { asId, type TaskId } from "#core/base/ids.ts";
import { SerialQueue } from "#core/base/serial-queue.ts";
import type {
  LoginsAssignment,
  NodeAssignment,
  TaskAssignment,
  Assignments,
  AssignmentsDelta,
} from "#core/model/assignments.ts";
import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import type { TaskStatus } from "#core/model/records.ts";
import type { AgentDisk } from "../os/disk.ts";
import { readState } from "./read-state.ts";
import { applyDelta } from "./sections.ts";

const ASSIGNMENTS_FILE = "work.json";
const LOGINS_FILE = "logins.json";
const LOGINS_KEY = "logins";

type Sections = Assignments["sections"];
type KnownStatuses = Readonly<Record<string, TaskStatus>>;
type StoredAssignments = {
  /** The version of the assignments. */
  readonly position: DocumentVersion;
  readonly sections: Sections;
  /** The task statuses from the coordinator's last full snapshot. Absent in files from earlier versions. */
  readonly known?: KnownStatuses;
};

export type ApplyResult =
  | { readonly kind: "stored"; readonly changedSectionKeys: readonly string[] }
  /** The delta is older than the stored version. */
  | { readonly kind: "stale" }
  /** The delta is not based on the stored version, so the coordinator must send all sections again. */
  | { readonly kind: "resync" };

export class AssignmentStore {
  readonly #disk: AgentDisk;
  #version: DocumentVersion | undefined;
  #sections: Sections = {};
  #tasks: ReadonlyMap<TaskId, TaskAssignment> = new Map();
  #knownStatuses: KnownStatuses = {};
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk) {
    this.#disk = disk;
  }

  /**
   * Loads the assignments stored before the agent started. After a reboot the logins section is missing, and counts as
   * not received.
   */
  static async load(disk: AgentDisk): Promise<AssignmentStore> {
    const store = new AssignmentStore(disk);
    const stored = (await readState(disk, ASSIGNMENTS_FILE)) as StoredAssignments | undefined;
    if (stored === undefined) return store;
    const logins = await disk.readVolatile(LOGINS_FILE);
    store.#setState(
      stored.position,
      logins === undefined
        ? stored.sections
        : { ...stored.sections, [LOGINS_KEY]: JSON.parse(logins) as Sections[string] },
      stored.known ?? {},
    );
    return store;
  }

  get version(): DocumentVersion | undefined {
    return this.#version;
  }

  get hashes(): Readonly<Record<string, string>> {
    return Object.fromEntries(Object.entries(this.#sections).map(([key, section]) => [key, section.hash]));
  }

  get node(): NodeAssignment | undefined {
    const content = this.#sections["node"]?.content;
    return content?.kind === "node" ? content : undefined;
  }

  get tasks(): ReadonlyMap<TaskId, TaskAssignment> {
    return this.#tasks;
  }

  /** Returns the task's status from the coordinator's last full snapshot. */
  knownStatusOf(taskId: TaskId): TaskStatus | undefined {
    return this.#knownStatuses[taskId];
  }

  get logins(): LoginsAssignment["logins"] {
    const content = this.#sections[LOGINS_KEY]?.content;
    return content?.kind === "logins" ? content.logins : {};
  }

  /**
   * Applies a delta and stores the result on disk, or reports that the delta is stale or does not match the stored
   * version.
   */
  receive(delta: AssignmentsDelta): Promise<ApplyResult> {
    // queued, because a superseded session may still be writing and must not overwrite newer assignments
    return this.#queue.run(() => this.#receive(delta));
  }

  async #receive(delta: AssignmentsDelta): Promise<ApplyResult> {
    const result = applyDelta(this.#version, this.#sections, delta);
    if (result.kind !== "applied") return result;
    const { version, sections, changed: changedSectionKeys } = result;
    const knownStatuses = onlyAssignedTasks(
      delta.base === undefined ? (delta.known ?? {}) : this.#knownStatuses,
      sections,
    );
    await this.#persist(version, sections, knownStatuses);
    this.#setState(version, sections, knownStatuses);
    return { kind: "stored", changedSectionKeys };
  }

  async #persist(version: DocumentVersion, sections: Sections, knownStatuses: KnownStatuses): Promise<void> {
    const { [LOGINS_KEY]: logins, ...rest } = sections;
    // write the logins first: after a crash between the two writes, they are simply received again
    if (logins !== undefined) await this.#disk.writeVolatile(LOGINS_FILE, JSON.stringify(logins));
    const stored: StoredAssignments = { position: version, sections: rest, known: knownStatuses };
    await this.#disk.write(ASSIGNMENTS_FILE, JSON.stringify(stored));
  }

  #setState(version: DocumentVersion, sections: Sections, knownStatuses: KnownStatuses): void {
    this.#version = version;
    this.#sections = sections;
    this.#knownStatuses = knownStatuses;
    const tasks = new Map<TaskId, TaskAssignment>();
    for (const { content } of Object.values(sections))
      if (content.kind === "task") tasks.set(asId<"task">(content.taskId), content);
    this.#tasks = tasks;
  }
}

function onlyAssignedTasks(knownStatuses: KnownStatuses, sections: Sections): KnownStatuses {
  return Object.fromEntries(Object.entries(knownStatuses).filter(([id]) => sections[taskSectionKey(id)] !== undefined));
}
