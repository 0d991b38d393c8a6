// Sends the routes (the network configuration) over one session, and tracks which revision the agent has received and
// applied. Only one update is in flight at a time, split into parts. Later commits are merged into the next update, so
// a slow connection builds no backlog. Each update is computed and encoded once for all nodes that need it
// (`RoutesUpdateCache`).

import type { Routes, RoutesDelta } from "../../core/model/routes.ts";
import { comparePositions, type WorkPosition } from "../../core/model/work.ts";
import { encodeSection } from "../../core/protocol/codec.ts";
import { type Applied, ROUTES_PART_BYTES, type RoutesFrame, type Welcome } from "../../core/protocol/frames.ts";

/** Only the oldest unapplied update matters, so the list can be short. */
const MAX_BEHIND = 100;

export type RoutesNow = {
  readonly revision: number;
  readonly version: number;
  readonly sections: Routes["sections"];
};

export type RoutesSenderInput = {
  readonly epoch: number;
  readonly now: () => RoutesNow;
  readonly changes: RoutesChanges;
  /** Called when the node can receive the next update. The owner should then call `sendChanges` soon. */
  readonly isFree: () => void;
  readonly bootMs: () => number;
  readonly send: (frame: RoutesFrame) => void;
  /** Called when the node has applied all routes up to a newer revision. */
  readonly applied: (revision: number) => void;
};

export class RoutesSender {
  readonly #input: RoutesSenderInput;
  /**
   * The section hashes that the agent will have once it has received everything sent. Nodes with the same routes share
   * this object.
   */
  #sent: Hashes;
  #position: WorkPosition | undefined;
  /** Key into the update cache. It is equal for agents with the same routes. */
  #held: string;
  #applied: WorkPosition | undefined;
  /** Parts of the current update that the agent has not requested yet. */
  #parts: RoutesFrame[] = [];
  #isOnItsWay = false;
  #told = -1;
  #looked: { readonly revision: number; readonly version: number } | undefined;
  /** Updates that the agent has not applied yet, oldest first. */
  #behind: { readonly generation: number; readonly sinceMs: number }[] = [];

  constructor(input: RoutesSenderInput, held: Welcome["routes"]) {
    this.#input = input;
    this.#position = held?.held;
    // The key includes the hashes, because a restarted agent may lack sections that it held only in memory.
    this.#held = held === undefined ? "" : JSON.stringify(held);
    this.#sent = Object.fromEntries(Object.entries(held?.hashes ?? {}).map(([key, hash]) => [key, { hash }]));
  }

  /** The age of the oldest update that the agent has not applied, or 0 if there is none. */
  get behindMs(): number {
    const [oldest] = this.#behind;
    return oldest === undefined ? 0 : this.#input.bootMs() - oldest.sinceMs;
  }

  /** Sends the changed sections, if there are any. Called after commits. */
  look(): void {
    if (this.#isOnItsWay) return;
    const { revision, version, sections } = this.#input.now();
    const isSame = this.#looked?.version === version && this.#position !== undefined;
    const change = isSame ? undefined : this.#changeTo({ revision, version, sections });
    this.#looked = { revision, version };
    if (change === undefined) return this.#tell();
    this.#send(change);
  }

  /** Sends the next part of the current update. Called when the agent requests it. */
  more(): void {
    const next = this.#parts.shift();
    if (next !== undefined) this.#input.send(next);
  }

  /** Resends all sections. Called when the agent cannot apply a delta. */
  resync(): void {
    this.#sent = {};
    this.#position = undefined;
    this.#held = "";
    this.#isOnItsWay = false;
    this.#parts = [];
    this.look();
  }

  progress({ received, applied }: NonNullable<Applied["routes"]>): void {
    this.#applied = applied;
    const ahead = this.#position === undefined ? -1 : comparePositions(received, this.#position);
    if (this.#isOnItsWay && ahead === 0) {
      this.#isOnItsWay = false;
      this.#input.isFree();
    } else if (this.#isOnItsWay && ahead > 0) {
      // The agent received newer routes from a previous session, so it ignores the update in flight.
      this.resync();
    }
    this.#tell();
  }

  #changeTo(now: RoutesNow): RoutesChange | undefined {
    const { epoch, changes } = this.#input;
    const make = (): RoutesChange | undefined => {
      const difference = differenceOf(this.#sent, now.sections, this.#position !== undefined);
      if (difference === undefined) return undefined;
      const position = { epoch, generation: now.revision };
      return { position, frames: inFrames(position, this.#position, difference), leadsTo: now.sections };
    };
    return changes.get(now.version, this.#held, make);
  }

  #send({ position, frames, leadsTo }: RoutesChange): void {
    this.#parts = [...frames];
    this.#sent = leadsTo;
    this.#position = position;
    this.#held = `${position.epoch}/${position.generation}`;
    this.#isOnItsWay = true;
    const { generation } = position;
    if (this.#behind.length < MAX_BEHIND) this.#behind.push({ generation, sinceMs: this.#input.bootMs() });
    this.more();
  }

  #tell(): void {
    if (this.#applied === undefined) return;
    const { generation } = this.#applied;
    this.#behind = this.#behind.filter((change) => change.generation > generation);
    const isNewest = this.#position !== undefined && comparePositions(this.#applied, this.#position) === 0;
    const lacksNothing = !this.#isOnItsWay && isNewest;
    const revision = lacksNothing ? (this.#looked?.revision ?? generation) : generation;
    if (revision === this.#told) return;
    this.#told = revision;
    this.#input.applied(revision);
  }
}

type Hashes = Readonly<Record<string, { readonly hash: string }>>;

/** The difference between two versions of the routes, as frames. */
type RoutesChange = {
  readonly position: WorkPosition;
  readonly frames: readonly RoutesFrame[];
  readonly leadsTo: Hashes;
};

/**
 * Caches the updates to the newest routes, keyed by the routes that a node has. Each update is computed once and shared
 * by all nodes that need it.
 */
export class RoutesChanges {
  #version = -1;
  readonly #made = new Map<string, RoutesChange | undefined>();

  get(version: number, held: string, make: () => RoutesChange | undefined): RoutesChange | undefined {
    if (version !== this.#version) this.#made.clear();
    this.#version = version;
    if (!this.#made.has(held)) this.#made.set(held, make());
    return this.#made.get(held);
  }
}

/**
 * Returns the sections to put and to drop. Returns undefined if nothing differs and the node already has routes
 * (`hasBase`).
 */
function differenceOf(
  sent: Hashes,
  sections: Routes["sections"],
  isBased: boolean,
): Pick<RoutesDelta, "put" | "drop"> | undefined {
  const put: Record<string, Routes["sections"][string]> = {};
  for (const [key, section] of Object.entries(sections)) if (sent[key]?.hash !== section.hash) put[key] = section;
  const drop = Object.keys(sent).filter((key) => sections[key] === undefined);
  const isNothing = Object.keys(put).length === 0 && drop.length === 0;
  return isNothing && isBased ? undefined : { put, drop };
}

function inFrames(
  position: WorkPosition,
  from: WorkPosition | undefined,
  { put: all, drop }: Pick<RoutesDelta, "put" | "drop">,
): readonly RoutesFrame[] {
  const base = from === undefined ? {} : { base: from };
  const puts = inParts(all);
  return puts.map((put, at): RoutesFrame => {
    const delta: RoutesDelta = { ...position, ...base, put, drop: at === 0 ? drop : [] };
    return at === puts.length - 1 ? { type: "routes", delta } : { type: "routes", delta, more: true };
  });
}

/**
 * Splits the sections into parts of limited size. Returns at least one part, which is empty only if there are no
 * sections.
 */
function inParts(put: Routes["sections"]): readonly Routes["sections"][] {
  const parts: Record<string, Routes["sections"][string]>[] = [{}];
  let bytes = 0;
  for (const [key, section] of Object.entries(put)) {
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
