// Turns the difference between two versions of the routes (the network configuration) into frames. Most nodes have the
// same version and need the same next one, so each update is computed and encoded once for all of them.

import { isSecretSection, type Routes, type RoutesDelta } from "#core/model/network/routes.ts";
import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import { encodeSection } from "#core/protocol/codec.ts";
import { ROUTES_PART_BYTES, type RoutesFrame, type Welcome } from "#core/protocol/frames.ts";
import { describeChanges, type KnownSections } from "#core/routes/routes-changes.ts";

type Sections = Routes["sections"];
type RoutesReport = NonNullable<Welcome["routes"]>;

/** Nodes that lose their connections together differ by a few updates at most. */
const MAX_KEPT_REPORTS = 8;

/** The routes that an agent has. `version` is absent if it has none. */
export type AgentRoutes = {
  readonly version?: DocumentVersion;
  readonly sections: KnownSections;
  /** Agents with the same key have the same routes. */
  readonly cacheKey: string;
};

export type RoutesUpdate = {
  /** Empty if the agent already has these routes. */
  readonly frames: readonly RoutesFrame[];
  /** The routes that the agent has after the update. */
  readonly result: AgentRoutes & { readonly version: DocumentVersion };
};

export type RoutesTarget = { readonly version: DocumentVersion; readonly sections: Sections };

/** `whole` sends each changed section as it is. `packed` sends the changes within the sections, compressed. */
export type RoutesEncoding = "whole" | "packed";

type Part = { readonly put?: Sections; readonly packed?: string };
/** The difference between two versions of the routes. */
type Difference = { readonly drop: readonly string[]; readonly parts: readonly Part[] };
type CacheEntry = { readonly difference: Difference; readonly generation: number; readonly update: RoutesUpdate };

/** Keeps the updates to a version of the routes for as long as that version is in use. */
export class RoutesUpdateCache {
  readonly #byTarget = new WeakMap<Sections, { readonly id: number; readonly entries: Map<string, CacheEntry> }>();
  #lastId = 0;
  /** The routes that connecting agents reported last, newest first. When many connect at once, most report the same. */
  #reports: readonly { readonly report: RoutesReport; readonly routes: AgentRoutes }[] = [];

  /** Returns what is known about the routes of an agent that has just connected. */
  reportedRoutes(report: RoutesReport): AgentRoutes {
    // The hashes are compared too, because a restarted agent may lack sections that it had only in memory.
    const known = this.#reports.find((entry) => Bun.deepEquals(entry.report, report));
    if (known !== undefined) return known.routes;
    const sections = Object.fromEntries(Object.entries(report.hashes).map(([key, hash]) => [key, { hash }]));
    const routes = { version: report.version, sections, cacheKey: `report ${++this.#lastId}` };
    this.#reports = [{ report, routes }, ...this.#reports].slice(0, MAX_KEPT_REPORTS);
    return routes;
  }

  get(from: AgentRoutes, target: RoutesTarget, encoding: RoutesEncoding): RoutesUpdate {
    const { id, entries } = this.#byTarget.get(target.sections) ?? {
      id: ++this.#lastId,
      entries: new Map<string, CacheEntry>(),
    };
    this.#byTarget.set(target.sections, { id, entries });
    const key = `${encoding} ${from.cacheKey}`;
    const cached = entries.get(key);
    const { generation } = target.version;
    // Frames of an earlier generation are not used again, because an agent may already have a later one.
    if (cached?.generation === generation) return cached.update;
    const difference = cached?.difference ?? differenceOf(from.sections, target.sections, encoding);
    const update = toUpdate(from.version, target, difference, id);
    entries.set(key, { difference, generation, update });
    return update;
  }
}

function differenceOf(previous: KnownSections, next: Sections, encoding: RoutesEncoding): Difference {
  const changed = Object.entries(next).filter(([key, { hash }]) => previous[key]?.hash !== hash);
  // Secrets are not compressed together with users' texts, because the size would then reveal what both have in common.
  const isPacked = (key: string): boolean => encoding === "packed" && !isSecretSection(key);
  const packedKeys = changed.map(([key]) => key).filter(isPacked);
  return {
    drop: Object.keys(previous).filter((key) => next[key] === undefined),
    parts: [
      ...splitSections(changed.filter(([key]) => !isPacked(key))),
      ...(packedKeys.length === 0 ? [] : splitText(pack(describeChanges(previous, next, packedKeys)))),
    ],
  };
}

function toUpdate(
  base: DocumentVersion | undefined,
  target: RoutesTarget,
  { drop, parts }: Difference,
  targetId: number,
): RoutesUpdate {
  const isUnchanged = base !== undefined && drop.length === 0 && parts.length === 0;
  const version = isUnchanged ? base : target.version;
  return {
    frames: isUnchanged ? [] : toFrames({ ...version, ...(base === undefined ? {} : { base }) }, drop, parts),
    result: { version, sections: target.sections, cacheKey: `${targetId}/${version.epoch}/${version.generation}` },
  };
}

function toFrames(
  header: Omit<RoutesDelta, "put" | "drop">,
  drop: readonly string[],
  parts: readonly Part[],
): readonly RoutesFrame[] {
  return (parts.length === 0 ? [{}] : parts).map(({ put = {}, packed }: Part, index): RoutesFrame => ({
    type: "routes",
    delta: { ...header, put, drop: index === 0 ? drop : [] },
    ...(packed === undefined ? {} : { packed }),
    ...(index < parts.length - 1 ? { more: true } : {}),
  }));
}

function pack(value: object): string {
  return Buffer.from(Bun.deflateSync(JSON.stringify(value), { library: "zlib" })).toString("base64");
}

function splitText(text: string): readonly Part[] {
  return Array.from({ length: Math.ceil(text.length / ROUTES_PART_BYTES) }, (_, index) => ({
    packed: text.slice(index * ROUTES_PART_BYTES, (index + 1) * ROUTES_PART_BYTES),
  }));
}

/** A section that is larger than the limit for a part gets a part of its own. */
function splitSections(sections: readonly (readonly [string, Sections[string]])[]): readonly Part[] {
  const parts: { readonly put: Record<string, Sections[string]> }[] = [];
  let bytes = 0;
  for (const [key, section] of sections) {
    const size = key.length + encodeSection(section).length;
    const part = parts.at(-1);
    if (part === undefined || bytes + size > ROUTES_PART_BYTES) {
      parts.push({ put: { [key]: section } });
      bytes = size;
    } else {
      part.put[key] = section;
      bytes += size;
    }
  }
  return parts;
}
