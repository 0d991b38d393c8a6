// Checks epochs and durability against the store's log and the agents' files. S1: each commit has the store's newest
// epoch, and epochs increase. S2: an agent accepts only one chain of coordinators, and its data never goes back. S5:
// acknowledged changes are on disk, and no agent has uncommitted data.

import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import type { Epoch, EpochHistory } from "#core/model/nodes/lease.ts";
import type { Change } from "#core/model/records.ts";
import type { Commit } from "#ports/store.ts";
import type { RunningCoordinator, CoordinatorMachine } from "../world/coordinator-machine.ts";
import type { Host } from "../world/host.ts";
import { BaseObserver, type Simulation } from "../world/simulation.ts";
import type { ViolationRecorder } from "./violation.ts";

const POSITION = /^\{"position":\{"epoch":(\d+),"generation":(\d+)\}/;

type AgentVersions = { core: Host["core"]; work: DocumentVersion | undefined; routes: DocumentVersion | undefined };

export class HistoryChecks extends BaseObserver {
  readonly #findings: ViolationRecorder;
  readonly #simulation: Simulation;
  /** The document versions that each agent process last had in memory. */
  readonly #remembered = new Map<Host, AgentVersions>();
  /** The epoch chain of each coordinator start, by nonce. */
  readonly #chains = new Map<string, EpochHistory>();
  readonly #revisions = new Map<CoordinatorMachine, number>();
  /** The durable revision of the store that each coordinator start uses, by nonce. */
  readonly #durable = new Map<string, number>();
  readonly #acknowledged = new Map<CoordinatorMachine, number>();
  readonly #changes = new Map<CoordinatorMachine, Map<number, readonly Change[]>>();

  constructor(findings: ViolationRecorder, simulation: Simulation) {
    super();
    this.#findings = findings;
    this.#simulation = simulation;
  }

  override epochStarted(chain: EpochHistory): void {
    const newest = chain.at(-1);
    const before = chain.at(-2);
    if (newest === undefined) return;
    this.#findings.check(
      "S1 epochs grow",
      newest.epoch > (before?.epoch ?? 0),
      () => `epoch ${newest.epoch} follows ${before?.epoch}`,
    );
    this.#chains.set(newest.nonce, chain);
  }

  override coordinatorStarted({ machine, nonce }: RunningCoordinator): void {
    const acknowledged = this.#acknowledged.get(machine) ?? 0;
    const found = machine.file.revision;
    this.#findings.check(
      "S5 acknowledged before a start",
      found >= acknowledged,
      () => `revision ${acknowledged} was acknowledged, and ${found} is there`,
    );
    this.#durable.set(nonce, found);
    this.#revisions.set(machine, found);
  }

  override commitPersisted({ machine }: RunningCoordinator, commit: Commit, revision: number): void {
    const newest = machine.file.chain.at(-1)?.epoch;
    this.#findings.check(
      "S1 epoch of a commit",
      commit.epoch === newest,
      () => `a commit of epoch ${commit.epoch} in a store of epoch ${newest}`,
    );
    const before = this.#revisions.get(machine) ?? 0;
    this.#findings.check("S1 revisions grow", revision > before, () => `revision ${revision} follows ${before}`);
    this.#revisions.set(machine, revision);
    const changes = this.#changes.get(machine) ?? new Map<number, readonly Change[]>();
    this.#changes.set(machine, changes.set(revision, commit.changes));
    if (changes.size > 500) for (const old of [...changes.keys()].slice(0, 250)) changes.delete(old);
  }

  override commitCounted({ nonce }: RunningCoordinator, _commit: Commit, revision: number): void {
    this.#durable.set(nonce, revision);
  }

  /** Checks that a change which was acknowledged to a user is on disk. */
  acknowledged(machine: CoordinatorMachine, revision: number, changes: readonly Change[]): void {
    if (changes.length === 0) return;
    const kept = this.#changes.get(machine)?.get(revision);
    const isThere = kept !== undefined && changes.every((change) => kept.includes(change));
    this.#findings.check(
      "S5 acknowledged change",
      isThere,
      () => `revision ${revision} was acknowledged, and its changes are not on the disk`,
    );
    this.#acknowledged.set(machine, Math.max(revision, this.#acknowledged.get(machine) ?? 0));
  }

  override fileWritten(host: Host, file: string, before: string | undefined, text: string): void {
    if (file === "epoch.json") this.#checkEpochHistory(host, before, text);
    if (file === "work.json") this.#checkCommitted(host, text);
    if (file === "work.json" || file === "routes.json") this.#checkFileVersion(host, file, before, text);
  }

  #checkEpochHistory(host: Host, before: string | undefined, text: string): void {
    if (before === undefined) return;
    const last = JSON.parse(before) as Epoch;
    const next = JSON.parse(text) as Epoch;
    const chain = this.#chains.get(next.nonce) ?? [];
    const isKnown = chain.some((epoch) => epoch.epoch === last.epoch && epoch.nonce === last.nonce);
    this.#findings.check(
      "S2 epoch history",
      isKnown,
      () => `${host.name} obeyed epoch ${last.epoch}, and now one that does not know of it`,
    );
  }

  #checkFileVersion(host: Host, file: string, before: string | undefined, text: string): void {
    this.#checkNoOlder(`${file} of ${host.name}`, parseVersion(before ?? ""), parseVersion(text));
  }

  /**
   * Runs after each event. Checks that the versions in each agent's memory never go back and are never ahead of its
   * files.
   */
  poll(): void {
    for (const host of this.#simulation.hosts) {
      const { core } = host;
      if (core === undefined) continue;
      let last = this.#remembered.get(host);
      if (last?.core !== core) this.#remembered.set(host, (last = { core, work: undefined, routes: undefined }));
      const { work, routes } = last;
      const [newWork, newRoutes] = [core.assignments.version, core.routes.version];
      if (newWork === work && newRoutes === routes) continue;
      [last.work, last.routes] = [newWork, newRoutes];
      if (newWork !== work) this.#checkMemoryVersion(host, "work.json", work, newWork);
      if (newRoutes !== routes) this.#checkMemoryVersion(host, "routes.json", routes, newRoutes);
    }
  }

  #checkMemoryVersion(
    { name, files }: Host,
    file: string,
    before: DocumentVersion | undefined,
    now: DocumentVersion | undefined,
  ): void {
    if (now === undefined) return;
    this.#checkNoOlder(`what ${name} acts on`, before, now);
    const kept = parseVersion(files.text(file) ?? "");
    const isKept = kept !== undefined && isNoOlder(kept, now);
    this.#findings.check(
      "S5 files of an agent",
      isKept,
      () => `${name} acts on ${formatVersion(now)}, which ${file} has not`,
    );
  }

  #checkNoOlder(what: string, before: DocumentVersion | undefined, now: DocumentVersion | undefined): void {
    if (before === undefined || now === undefined) return;
    this.#findings.check(
      "S2 versions of an agent",
      isNoOlder(now, before),
      () => `${what} goes back from ${formatVersion(before)} to ${formatVersion(now)}`,
    );
  }

  #checkCommitted(host: Host, text: string): void {
    const generation = parseVersion(text)?.generation ?? 0;
    const obeyed = host.files.text("epoch.json");
    if (obeyed === undefined) return this.#findings.report("S2", `${host.name} holds work and obeys nobody`);
    const { nonce } = JSON.parse(obeyed) as Epoch;
    const durable = this.#durable.get(nonce) ?? -1;
    this.#findings.check(
      "S5 agents get saved data",
      generation <= durable,
      () => `${host.name} holds revision ${generation}; durable is ${durable}`,
    );
  }
}

function isNoOlder(one: DocumentVersion, other: DocumentVersion): boolean {
  return one.epoch > other.epoch || (one.epoch === other.epoch && one.generation >= other.generation);
}

function formatVersion({ epoch, generation }: DocumentVersion): string {
  return `${generation} of epoch ${epoch}`;
}

function parseVersion(text: string): DocumentVersion | undefined {
  const found = POSITION.exec(text);
  return found === null ? undefined : { epoch: Number(found[1]), generation: Number(found[2]) };
}
