// Sends the routes (the network configuration) to one agent, and tracks which revision the agent has received and
// applied. Each update is split into parts. Only one update is in flight at a time. Later commits are merged into the
// next update, so a slow connection builds no backlog. Each update is computed and encoded once for all nodes that need
// it, in `RoutesUpdateCache`.

import type { Routes, RoutesDelta } from "../../core/model/routes.ts";
import { compareDocumentVersions, type DocumentVersion } from "../../core/model/assignments.ts";
import { encodeSection } from "../../core/protocol/codec.ts";
import { type AppliedFrame, ROUTES_PART_BYTES, type RoutesFrame, type Welcome } from "../../core/protocol/frames.ts";

/**
 * Maximum number of unapplied updates to track. The list can be short, because only the age of the oldest update is
 * reported.
 */
const MAX_UNAPPLIED_UPDATES = 100;

export type RoutesSnapshot = {
  /** The revision of the cluster state. It is sent to agents as the `generation` of the routes. */
  readonly revision: number;
  /** A counter that increases only when the sections change. */
  readonly changeCount: number;
  readonly sections: Routes["sections"];
};

export type RoutesSenderInput = {
  readonly epoch: number;
  readonly snapshot: () => RoutesSnapshot;
  readonly updateCache: RoutesUpdateCache;
  /** Called when the node can receive the next update. The caller should then call `sendChanges` soon. */
  readonly onReady: () => void;
  readonly bootMs: () => number;
  readonly send: (frame: RoutesFrame) => void;
  /** Called when the node has applied all routes up to a newer revision. */
  readonly onApplied: (revision: number) => void;
};

export class RoutesSender {
  readonly #input: RoutesSenderInput;
  /**
   * The section hashes that the agent will have once it has received everything sent. Nodes with the same routes share
   * this object.
   */
  #sentHashes: Hashes;
  #sentVersion: DocumentVersion | undefined;
  /** Key into the update cache. It is equal for agents with the same routes. */
  #cacheKey: string;
  #appliedVersion: DocumentVersion | undefined;
  /** Parts of the current update that the agent has not requested yet. */
  #remainingParts: RoutesFrame[] = [];
  #isInFlight = false;
  #reportedRevision = -1;
  #lastChecked: { readonly revision: number; readonly changeCount: number } | undefined;
  /** Updates that the agent has not applied yet, oldest first. */
  #unappliedUpdates: { readonly generation: number; readonly sentAtMs: number }[] = [];

  constructor(input: RoutesSenderInput, routesOnAgent: Welcome["routes"]) {
    this.#input = input;
    this.#sentVersion = routesOnAgent?.version;
    // The cache key also includes the hashes, because a restarted agent may lack sections that it had only in memory.
    this.#cacheKey = routesOnAgent === undefined ? "" : JSON.stringify(routesOnAgent);
    this.#sentHashes = Object.fromEntries(
      Object.entries(routesOnAgent?.hashes ?? {}).map(([key, hash]) => [key, { hash }]),
    );
  }

  /** The age of the oldest update that the agent has not applied, or 0 if there is none. */
  get lagMs(): number {
    const [oldest] = this.#unappliedUpdates;
    return oldest === undefined ? 0 : this.#input.bootMs() - oldest.sentAtMs;
  }

  /** Sends the changed sections, if there are any. Called after commits. */
  sendChanges(): void {
    if (this.#isInFlight) return;
    const { revision, changeCount, sections } = this.#input.snapshot();
    const isUnchanged = this.#lastChecked?.changeCount === changeCount && this.#sentVersion !== undefined;
    const update = isUnchanged ? undefined : this.#updateTo({ revision, changeCount, sections });
    this.#lastChecked = { revision, changeCount };
    if (update === undefined) return this.#reportApplied();
    this.#send(update);
  }

  /** Sends the next part of the current update. Called when the agent requests it. */
  sendNextPart(): void {
    const next = this.#remainingParts.shift();
    if (next !== undefined) this.#input.send(next);
  }

  /** Resends all sections. Called when the agent cannot apply a delta. */
  resync(): void {
    this.#sentHashes = {};
    this.#sentVersion = undefined;
    this.#cacheKey = "";
    this.#isInFlight = false;
    this.#remainingParts = [];
    this.sendChanges();
  }

  recordProgress({ received, applied }: NonNullable<AppliedFrame["routes"]>): void {
    this.#appliedVersion = applied;
    const comparison = this.#sentVersion === undefined ? -1 : compareDocumentVersions(received, this.#sentVersion);
    if (this.#isInFlight && comparison === 0) {
      this.#isInFlight = false;
      this.#input.onReady();
    } else if (this.#isInFlight && comparison > 0) {
      // The agent received newer routes from a previous session, so it ignores the update in flight.
      this.resync();
    }
    this.#reportApplied();
  }

  #updateTo(snapshot: RoutesSnapshot): RoutesUpdate | undefined {
    const { epoch, updateCache } = this.#input;
    const compute = (): RoutesUpdate | undefined => {
      const difference = diffSections(this.#sentHashes, snapshot.sections, this.#sentVersion !== undefined);
      if (difference === undefined) return undefined;
      const targetVersion = { epoch, generation: snapshot.revision };
      return {
        targetVersion,
        frames: toFrames(targetVersion, this.#sentVersion, difference),
        resultingHashes: snapshot.sections,
      };
    };
    return updateCache.get(snapshot.changeCount, this.#cacheKey, compute);
  }

  #send({ targetVersion, frames, resultingHashes }: RoutesUpdate): void {
    this.#remainingParts = [...frames];
    this.#sentHashes = resultingHashes;
    this.#sentVersion = targetVersion;
    this.#cacheKey = `${targetVersion.epoch}/${targetVersion.generation}`;
    this.#isInFlight = true;
    const { generation } = targetVersion;
    if (this.#unappliedUpdates.length < MAX_UNAPPLIED_UPDATES)
      this.#unappliedUpdates.push({ generation, sentAtMs: this.#input.bootMs() });
    this.sendNextPart();
  }

  #reportApplied(): void {
    if (this.#appliedVersion === undefined) return;
    const { generation } = this.#appliedVersion;
    this.#unappliedUpdates = this.#unappliedUpdates.filter((update) => update.generation > generation);
    const isNewest =
      this.#sentVersion !== undefined && compareDocumentVersions(this.#appliedVersion, this.#sentVersion) === 0;
    const isUpToDate = !this.#isInFlight && isNewest;
    const revision = isUpToDate ? (this.#lastChecked?.revision ?? generation) : generation;
    if (revision === this.#reportedRevision) return;
    this.#reportedRevision = revision;
    this.#input.onApplied(revision);
  }
}

type Hashes = Readonly<Record<string, { readonly hash: string }>>;

/** The difference between two versions of the routes, as frames. */
type RoutesUpdate = {
  readonly targetVersion: DocumentVersion;
  readonly frames: readonly RoutesFrame[];
  readonly resultingHashes: Hashes;
};

/**
 * Caches the updates to the newest routes, keyed by the routes that a node has. Each update is computed once and shared
 * by all nodes that need it.
 */
export class RoutesUpdateCache {
  #changeCount = -1;
  readonly #updates = new Map<string, RoutesUpdate | undefined>();

  get(changeCount: number, key: string, compute: () => RoutesUpdate | undefined): RoutesUpdate | undefined {
    if (changeCount !== this.#changeCount) this.#updates.clear();
    this.#changeCount = changeCount;
    if (!this.#updates.has(key)) this.#updates.set(key, compute());
    return this.#updates.get(key);
  }
}

/**
 * Returns the new and changed sections (`put`) and the keys of removed sections (`drop`). Returns undefined if nothing
 * differs and the node already has routes.
 */
function diffSections(
  sentHashes: Hashes,
  sections: Routes["sections"],
  nodeHasRoutes: boolean,
): Pick<RoutesDelta, "put" | "drop"> | undefined {
  const put: Record<string, Routes["sections"][string]> = {};
  for (const [key, section] of Object.entries(sections)) if (sentHashes[key]?.hash !== section.hash) put[key] = section;
  const drop = Object.keys(sentHashes).filter((key) => sections[key] === undefined);
  const isEmpty = Object.keys(put).length === 0 && drop.length === 0;
  return isEmpty && nodeHasRoutes ? undefined : { put, drop };
}

function toFrames(
  targetVersion: DocumentVersion,
  baseVersion: DocumentVersion | undefined,
  { put: sections, drop }: Pick<RoutesDelta, "put" | "drop">,
): readonly RoutesFrame[] {
  const base = baseVersion === undefined ? {} : { base: baseVersion };
  const parts = splitIntoParts(sections);
  return parts.map((put, index): RoutesFrame => {
    const delta: RoutesDelta = { ...targetVersion, ...base, put, drop: index === 0 ? drop : [] };
    return index === parts.length - 1 ? { type: "routes", delta } : { type: "routes", delta, more: true };
  });
}

/**
 * Splits the sections into parts of limited size. Returns at least one part, which is empty only if there are no
 * sections.
 */
function splitIntoParts(sections: Routes["sections"]): readonly Routes["sections"][] {
  const parts: Record<string, Routes["sections"][string]>[] = [{}];
  let bytes = 0;
  for (const [key, section] of Object.entries(sections)) {
    const size = key.length + encodeSection(section).length;
    if (bytes > 0 && bytes + size > ROUTES_PART_BYTES) {
      parts.push({});
      bytes = 0;
    }
    const part = parts.at(-1);
    if (part !== undefined) part[key] = section;
    bytes += size;
  }
  return parts;
}
