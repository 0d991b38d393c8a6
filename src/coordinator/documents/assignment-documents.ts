// Builds a node's assignments (the tasks that it must run) from the committed state. The assignments are divided into
// sections, each with a hash. Node and task sections are cached per record. Records are immutable, so an unchanged record yields
// an unchanged section.

import {
  type AssignmentIndexes,
  assignmentIndexesOf,
  nodeAssignment,
  taskSectionKey,
  taskAssignment,
} from "#core/assignments/assignments.ts";
import { otherCopiesOf } from "#core/assignments/other-copies.ts";
import { routedVersionOf } from "#core/assignments/readiness-ports.ts";
import { sentFileFields } from "#core/assignments/sent-files.ts";
import { stoppingAssignment } from "#core/assignments/stopping-assignment.ts";
import { versionChangeOf } from "#core/assignments/version-changes.ts";
import { deepEqual } from "#core/base/canonical.ts";
import type { NodeId } from "#core/base/ids.ts";
import { usedConfigIds } from "#core/facts/services/used-configs.ts";
import { isOnHoldFor } from "#core/facts/volumes/blocked-volumes.ts";
import { findKeptHostname, replicaOf } from "#core/facts/volumes/hostnames.ts";
import { knownFoldersOn } from "#core/facts/volumes/known-folders.ts";
import type { LoginsAssignment, Assignments, AssignmentSection } from "#core/model/assignments.ts";
import type { KeptHostname } from "#core/model/lists.ts";
import type { Node, ServiceVersion, Task } from "#core/model/records.ts";
import { sentPartsOf } from "#core/model/volumes/sent-files.ts";
import { findCluster, type State, versionKey } from "#core/model/world.ts";
import type { Hasher } from "#ports/hasher.ts";

type Section = Assignments["sections"][string];
/** The sections of one node by key. An object with so many different keys would be much slower to build. */
export type AssignmentSections = ReadonlyMap<string, Section>;

type CacheEntry = {
  readonly key: string;
  version: ServiceVersion | undefined;
  routedVersion: ServiceVersion | undefined;
  readonly keptHostname: KeptHostname | undefined;
  readonly volumeFacts: readonly unknown[];
  readonly section: Section;
};

const NO_FACTS: readonly unknown[] = [];

type Committed = { readonly state: State; readonly revision: number };

export type AssignmentDocumentsInput = {
  readonly hasher: Hasher;
  /** Decrypts a registry password. */
  readonly decrypt: (encrypted: string) => string;
};

export class AssignmentDocuments {
  readonly #input: AssignmentDocumentsInput;
  readonly #cache = new WeakMap<Task, CacheEntry>();
  readonly #nodeSections = new WeakMap<Node, { readonly facts: readonly unknown[]; readonly section: Section }>();
  #noLogins: Section | undefined;
  #indexes: { readonly revision: number; readonly value: AssignmentIndexes } | undefined;

  constructor(input: AssignmentDocumentsInput) {
    this.#input = input;
  }

  /**
   * Returns all sections of a node's assignments, or none if the node does not exist. `taskIds` are the tasks placed on
   * the node.
   */
  sectionsOf(committed: Committed, id: NodeId, taskIds: Iterable<string>): AssignmentSections {
    const { state } = committed;
    const sections = new Map<string, Section>();
    const node = state.node.get(id);
    if (node === undefined) return sections;
    sections.set("node", this.#nodeSection(state, node));
    sections.set(
      "logins",
      state.registryLogin.size === 0 ? (this.#noLogins ??= this.#loginsSection(state)) : this.#loginsSection(state),
    );
    for (const taskId of taskIds) {
      const task = state.task.get(taskId);
      if (task === undefined) continue;
      const { key, section } = this.#taskEntry(committed, task);
      sections.set(key, section);
    }
    return sections;
  }

  #nodeSection(state: State, node: Node): Section {
    const facts = [findCluster(state), ...knownFoldersOn(state, node)];
    const cached = this.#nodeSections.get(node);
    if (cached !== undefined && deepEqual(cached.facts, facts)) return cached.section;
    const section = this.#toHashedSection(nodeAssignment(state, node));
    this.#nodeSections.set(node, { facts, section });
    return section;
  }

  #taskEntry({ state, revision }: Committed, task: Task): CacheEntry {
    const cached = this.#cache.get(task);
    // This runs for all tasks of a node whenever one changes, and building a key takes longer than the lookup.
    const version = state.serviceVersion.get(cached?.version?.id ?? versionKey(task.serviceId, task.specVersion));
    const isCurrent = state.service.get(task.serviceId)?.version === task.specVersion;
    const routedVersion = isCurrent ? version : routedVersionOf(state, task);
    const volumeFacts =
      task.volumes.length === 0 ? NO_FACTS : task.volumes.flatMap((name) => volumeFactsOf(state, task, name));
    const keptHostname =
      state.keptHostname.size === 0
        ? undefined
        : findKeptHostname(state, version?.spec.name ?? "", replicaOf(state, task));
    if (
      cached !== undefined &&
      versionChangeOf(cached.version, version) === "none" &&
      versionChangeOf(cached.routedVersion, routedVersion) === "none" &&
      cached.keptHostname === keptHostname &&
      cached.volumeFacts.every((fact, index) => fact === volumeFacts[index])
    ) {
      // The next comparison is then one of identity.
      cached.version = version;
      cached.routedVersion = routedVersion;
      return cached;
    }
    if (this.#indexes?.revision !== revision) this.#indexes = { revision, value: assignmentIndexesOf(state) };
    const assignment = taskAssignment(state, task, this.#indexes.value);
    const section = this.#toHashedSection(task.desired === "running" ? assignment : stoppingAssignment(assignment));
    const entry = { key: taskSectionKey(task.id), version, routedVersion, keptHostname, volumeFacts, section };
    this.#cache.set(task, entry);
    return entry;
  }

  #toHashedSection(content: AssignmentSection): Section {
    return { hash: this.#input.hasher.hash(JSON.stringify(content)), content };
  }

  /** Hashes the encrypted logins, because a hash of the plain passwords would allow guessing them. */
  #loginsSection(state: State): Section {
    const encryptedLogins = [...state.registryLogin.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const logins: Record<string, LoginsAssignment["logins"][string]> = {};
    for (const login of encryptedLogins)
      logins[login.id] = { username: login.username, password: this.#input.decrypt(login.sealedPassword) };
    return { hash: this.#input.hasher.hash(JSON.stringify(encryptedLogins)), content: { kind: "logins", logins } };
  }
}

/**
 * Returns what can change in the assignment of a task's volume: the pin (the record that says which nodes have the
 * data), whether the volume is on hold, and its other copies.
 */
function volumeFactsOf(state: State, task: Task, volumeName: string): readonly unknown[] {
  for (const volume of state.volume.values())
    if (volume.name === volumeName)
      return [
        state.volumePin.get(volume.id),
        isOnHoldFor(state, volume, task),
        JSON.stringify([otherCopiesOf(state, volume, task), sentFileFields(state, volume, task)]),
      ];
  return [undefined, false, undefined];
}

/**
 * Returns a config's content as Base64. Returns undefined unless one of these tasks mounts the config, either directly
 * or as files that were sent for a volume.
 */
export function configContentForTasks(state: State, taskIds: Iterable<string>, configId: string): string | undefined {
  const volumes = [...state.volume.values()].filter((volume) => sentPartsOf(volume).includes(configId));
  const names = new Set(volumes.map(({ name }) => name));
  for (const taskId of taskIds) {
    const task = state.task.get(taskId);
    if (task === undefined) continue;
    const version = state.serviceVersion.get(versionKey(task.serviceId, task.specVersion));
    if (version === undefined) continue;
    if (task.volumes.some((name) => names.has(name)) || usedConfigIds([version.spec.template]).has(configId))
      return state.configFile.get(configId)?.data;
  }
  return undefined;
}
