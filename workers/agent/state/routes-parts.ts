// Reads an update of the routes (the network configuration), which arrives in several frames and mostly compressed.

import { invariant } from "#core/base/invariant.ts";
import type { Routes, RoutesDelta } from "#core/model/network/routes.ts";
import type { RoutesFrame } from "#core/protocol/frames.ts";
import { rebuildSections, type SectionChange } from "#core/routes/routes-changes.ts";
import type { Hasher } from "#ports/hasher.ts";

type Sections = Routes["sections"];

/** Joins the frames of one update. `packed` is empty if no frame has packed sections. */
export function joinRoutesParts(parts: readonly RoutesFrame[]): {
  readonly delta: RoutesDelta;
  readonly packed: string;
} {
  const last = parts.at(-1);
  invariant(last !== undefined, "an update of the routes has at least one frame");
  const put = Object.assign({}, ...parts.map(({ delta }) => delta.put)) as Sections;
  return {
    delta: { ...last.delta, put, drop: parts.flatMap(({ delta }) => delta.drop) },
    packed: parts.map(({ packed = "" }) => packed).join(""),
  };
}

/** Returns the sections in `packed`, or undefined if they were described for other routes than `base`. */
export function unpackSections(packed: string, base: Sections, hasher: Hasher): Sections | undefined {
  if (packed === "") return {};
  const json = new TextDecoder().decode(Bun.inflateSync(Buffer.from(packed, "base64"), { library: "zlib" }));
  return rebuildSections(base, JSON.parse(json) as readonly SectionChange[], (text) => hasher.hash(text));
}
