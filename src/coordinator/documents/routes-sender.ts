// Sends the routes (the network configuration) to one agent, and tracks which revision the agent has received and
// applied. Each update is split into parts. Only one update is in flight at a time. Later commits are merged into the
// next update, so a slow connection builds no backlog.

import type { Routes } from "#core/model/network/routes.ts";
import { type DocumentVersion, compareDocumentVersions } from "#core/model/nodes/document-version.ts";
import type { AppliedFrame, RoutesFrame, Welcome } from "#core/protocol/frames.ts";
import type { AgentRoutes, RoutesEncoding, RoutesUpdate, RoutesUpdateCache } from "./routes-updates.ts";

const NO_ROUTES: AgentRoutes = { sections: {}, cacheKey: "" };

/**
 * Maximum number of unapplied updates to track. The list can be short, because only the age of the oldest update is
 * reported.
 */
const MAX_UNAPPLIED_UPDATES = 100;

export type RoutesSnapshot = {
  /** The revision of the cluster state. It is sent to agents as the `generation` of the routes. */
  readonly revision: number;
  /** The same object for as long as no section changes. */
  readonly sections: Routes["sections"];
};

export type RoutesSenderInput = {
  readonly epoch: number;
  readonly snapshot: () => RoutesSnapshot;
  readonly updateCache: RoutesUpdateCache;
  /** The most compact encoding that the agent can read. */
  readonly encoding: RoutesEncoding;
  /** Called when the node can receive the next update. The caller should then call `sendChanges` soon. */
  readonly onReady: () => void;
  readonly bootMs: () => number;
  readonly send: (frame: RoutesFrame) => void;
  /** Called when the node has applied all routes up to a newer revision. */
  readonly onApplied: (revision: number) => void;
};

export class RoutesSender {
  readonly #input: RoutesSenderInput;
  /** The routes that the agent will have once it has received everything sent. */
  #sent: AgentRoutes;
  #appliedVersion: DocumentVersion | undefined;
  /** Parts of the current update that the agent has not requested yet. */
  #remainingParts: RoutesFrame[] = [];
  #isInFlight = false;
  #reportedRevision = -1;
  /** The revision of the newest snapshot that was compared with the agent's routes. */
  #checkedRevision: number | undefined;
  /** Updates that the agent has not applied yet, oldest first. */
  #unappliedUpdates: { readonly generation: number; readonly sentAtMs: number }[] = [];

  constructor(input: RoutesSenderInput, routesOnAgent: Welcome["routes"]) {
    this.#input = input;
    this.#sent = routesOnAgent === undefined ? NO_ROUTES : input.updateCache.reportedRoutes(routesOnAgent);
  }

  /** The age of the oldest update that the agent has not applied, or 0 if there is none. */
  get lagMs(): number {
    const [oldest] = this.#unappliedUpdates;
    return oldest === undefined ? 0 : this.#input.bootMs() - oldest.sentAtMs;
  }

  /** True until the agent has confirmed the last update. */
  get isInFlight(): boolean {
    return this.#isInFlight;
  }

  /** Returns the present routes for this agent. */
  snapshot(): RoutesSnapshot {
    return this.#input.snapshot();
  }

  /** Sends the changes up to this snapshot, if there are any. Returns true if it has sent something. */
  sendChanges(snapshot: RoutesSnapshot = this.#input.snapshot()): boolean {
    return this.#sendUpdate(snapshot, this.#input.encoding);
  }

  /** Sends the next part of the current update. Called when the agent requests it. */
  sendNextPart(): void {
    const next = this.#remainingParts.shift();
    if (next !== undefined) this.#input.send(next);
  }

  /** Resends all sections. Called when the agent cannot apply a delta. They are not packed, in case that was the cause. */
  resync(): void {
    this.#sent = NO_ROUTES;
    this.#isInFlight = false;
    this.#remainingParts = [];
    this.#sendUpdate(this.#input.snapshot(), "whole");
  }

  recordProgress({ received, applied }: NonNullable<AppliedFrame["routes"]>): void {
    this.#appliedVersion = applied;
    const comparison = this.#sent.version === undefined ? -1 : compareDocumentVersions(received, this.#sent.version);
    if (this.#isInFlight && comparison === 0) {
      this.#isInFlight = false;
      this.#input.onReady();
    } else if (this.#isInFlight && comparison > 0) {
      // The agent received newer routes from a previous session, so it ignores the update in flight.
      this.resync();
    }
    this.#reportApplied();
  }

  #sendUpdate({ revision, sections }: RoutesSnapshot, encoding: RoutesEncoding): boolean {
    if (this.#isInFlight || revision < (this.#checkedRevision ?? revision)) return false;
    this.#checkedRevision = revision;
    if (sections !== this.#sent.sections) {
      const { epoch, updateCache } = this.#input;
      const update = updateCache.get(this.#sent, { version: { epoch, generation: revision }, sections }, encoding);
      this.#sent = update.result;
      if (update.frames.length > 0) {
        this.#send(update);
        return true;
      }
    }
    this.#reportApplied();
    return false;
  }

  #send({ frames, result }: RoutesUpdate): void {
    this.#remainingParts = [...frames];
    this.#isInFlight = true;
    const { generation } = result.version;
    if (this.#unappliedUpdates.length < MAX_UNAPPLIED_UPDATES)
      this.#unappliedUpdates.push({ generation, sentAtMs: this.#input.bootMs() });
    this.sendNextPart();
  }

  #reportApplied(): void {
    if (this.#appliedVersion === undefined) return;
    const { generation } = this.#appliedVersion;
    this.#unappliedUpdates = this.#unappliedUpdates.filter((update) => update.generation > generation);
    const isNewest =
      this.#sent.version !== undefined && compareDocumentVersions(this.#appliedVersion, this.#sent.version) === 0;
    const isUpToDate = !this.#isInFlight && isNewest;
    const revision = isUpToDate ? (this.#checkedRevision ?? generation) : generation;
    if (revision === this.#reportedRevision) return;
    this.#reportedRevision = revision;
    this.#input.onApplied(revision);
  }
}
