// Tests the updates of the routes from the coordinator's encoding to the agent's store: the agent must end up with the
// coordinator's document, and a small change must be small.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  type AgentRoutes,
  type RoutesEncoding,
  type RoutesUpdate,
  RoutesUpdateCache,
} from "#coordinator/documents/routes-updates.ts";
import { asId, batchIdSourceFrom, idSourceFrom } from "#core/base/ids.ts";
import type { Endpoint, MeshRoutes, Routes, RoutesSection, ServiceRoutes } from "#core/model/network/routes.ts";
import { encodeFrame, FrameDecoder } from "#core/protocol/codec.ts";
import { ROUTES_PART_BYTES, type RoutesFrame } from "#core/protocol/frames.ts";
import { createHasher } from "#system/hasher.ts";
import { MemoryDisk } from "#test/fakes/memory-disk.ts";
import { joinRoutesParts } from "#workers/agent/state/routes-parts.ts";
import { RoutesStore } from "#workers/agent/state/routes-store.ts";

type Sections = Routes["sections"];

const hasher = createHasher();
const NO_ROUTES: AgentRoutes = { sections: {}, cacheKey: "" };

function meshOf(numbers: readonly number[]): MeshRoutes {
  const nodes = numbers.map((number) => ({
    nodeId: asId<"node">(`n${number}`),
    name: `n${number}`,
    number,
    subnet: `10.210.${number}.0/24`,
    meshAddress: `10.210.0.${number}`,
    endpoint: { host: `192.0.2.${number}`, port: 51_820 },
  }));
  const pools = { addressPool: "10.210.0.0/16", servicePool: "10.210.224.0/19" };
  return { kind: "mesh", ...pools, encryption: "wireguard", port: 51_820, nodes };
}

function serviceOf(endpoints: readonly Endpoint[], fields: Partial<ServiceRoutes> = {}): ServiceRoutes {
  const names = { serviceId: asId<"service">("web"), name: "web", shortName: "web" };
  return {
    kind: "service",
    ...names,
    balance: "random",
    networks: [],
    ports: [],
    namedPorts: [],
    ...fields,
    endpoints,
  };
}

function manyEndpoints(count: number, newId = idSourceFrom("seed")): readonly Endpoint[] {
  return Array.from({ length: count }, (_, at) => ({
    taskId: newId<"task">(),
    nodeId: asId<"node">("n1"),
    address: `10.210.1.${at % 250}`,
    slot: at + 1,
    weight: 100,
    standing: "waiting",
  }));
}

function sectionsOf(contents: Readonly<Record<string, RoutesSection>>): Sections {
  return Object.fromEntries(
    Object.entries(contents).map(([key, content]) => [key, { hash: hasher.hash(JSON.stringify(content)), content }]),
  );
}

function updateTo(from: AgentRoutes, sections: Sections, encoding: RoutesEncoding = "packed"): RoutesUpdate {
  const version = { epoch: 1, generation: (from.version?.generation ?? 0) + 1 };
  return new RoutesUpdateCache().get(from, { version, sections }, encoding);
}

async function deliver(store: RoutesStore, { frames }: RoutesUpdate): Promise<string> {
  if (frames.length === 0) return "stored";
  const received = frames.flatMap((frame) => new FrameDecoder().push(encodeFrame(frame))) as RoutesFrame[];
  const { delta, packed } = joinRoutesParts(received);
  return (await store.receive(delta, packed)).kind;
}

function bytesOf({ frames }: RoutesUpdate): number {
  return frames.reduce((bytes, frame) => bytes + encodeFrame(frame).length, 0);
}

/** The IDs of two plans. */
const TASK_IDS = ["first", "second"]
  .flatMap((seed) => manyEndpoints(6, batchIdSourceFrom(seed)))
  .map(({ taskId }) => taskId);

/**
 * Few values, so that two documents often share tasks. Some have an unknown node, an address of another subnet or an ID
 * of another form.
 */
const anyEndpoint = fc
  .record({
    task: fc.integer({ min: 1, max: 12 }),
    oddity: fc.constantFrom("node", "subnet", "slot", "field", "id", ...Array.from({ length: 30 }, () => "none")),
    weight: fc.constantFrom(0, 100),
    standing: fc.constantFrom("in" as const, "waiting" as const, "out" as const),
  })
  .map(({ task, oddity, weight, standing }): Endpoint => {
    const node = oddity === "node" ? 4 : 1 + (task % 3);
    return {
      taskId: asId<"task">(oddity === "id" ? `T-${task}` : (TASK_IDS[task - 1] ?? "")),
      nodeId: asId<"node">(`n${node}`),
      address: `10.210.${oddity === "subnet" ? 9 : node}.${task}`,
      slot: oddity === "slot" ? 0 : task % 5,
      weight,
      standing,
      ...(oddity === "field" ? { fieldOfLaterRelease: task } : {}),
    };
  });

const anyService = fc
  .tuple(
    fc.uniqueArray(anyEndpoint, { selector: ({ taskId }) => taskId, maxLength: 8 }),
    fc.constantFrom<Partial<ServiceRoutes>[]>({}, {}, { address: "10.210.224.1" }, { names: ['"ü\n'] }),
  )
  .map(([endpoints, fields]) =>
    serviceOf(
      endpoints.toSorted((a, b) => a.slot - b.slot || (a.taskId < b.taskId ? -1 : 1)),
      fields,
    ),
  );

const anyDocument = fc
  .record(
    {
      mesh: fc.constantFrom([1, 2, 3], [1, 2, 3, 4], [3, 1]).map(meshOf),
      "service/a": anyService,
      "service/b": anyService,
      "network/a": fc.boolean().map((internal) => ({ kind: "network" as const, name: "a", internal })),
      "secret/a": fc.string().map((pem) => ({ kind: "certificate" as const, name: "a", hosts: [], pem })),
    },
    { requiredKeys: ["mesh"] },
  )
  .map(sectionsOf);

test("after each update of any series, the agent has the same routes as the coordinator", async () => {
  const anyStep = fc.record({
    sections: anyDocument,
    encoding: fc.constantFrom<RoutesEncoding[]>("packed", "packed", "whole"),
    hasReconnected: fc.constantFrom(false, false, true),
  });
  await fc.assert(
    fc.property(fc.array(anyStep, { minLength: 2, maxLength: 6 }), async (steps) => {
      const store = await RoutesStore.load(new MemoryDisk(), hasher);
      let known = NO_ROUTES;
      for (const { sections, encoding, hasReconnected } of steps) {
        const hashes = Object.fromEntries(Object.entries(store.hashes).map(([key, hash]) => [key, { hash }]));
        const update = updateTo(hasReconnected ? { ...known, sections: hashes } : known, sections, encoding);
        expect(await deliver(store, update)).toBe("stored");
        expect(store.sections).toEqual(sections);
        known = update.result;
      }
    }),
    { seed: 40, numRuns: 300 },
  );
});

test("when one of 1,000 tasks becomes ready and another is removed, the update has less than 400 bytes", () => {
  const endpoints = manyEndpoints(1_000);
  const first = updateTo(NO_ROUTES, sectionsOf({ mesh: meshOf([1]), "service/web": serviceOf(endpoints) }));
  const changed = endpoints.map((one): Endpoint => (one.slot === 7 ? { ...one, standing: "in" } : one));
  const next = sectionsOf({ mesh: meshOf([1]), "service/web": serviceOf(changed.toSpliced(500, 1)) });
  expect(bytesOf(updateTo(first.result, next))).toBeLessThan(400);
  expect(bytesOf(updateTo(first.result, next, "whole"))).toBeGreaterThan(100_000);
});

test("1,000 new tasks of one plan need less than 8 bytes each", () => {
  const mesh = meshOf([1]);
  const next = sectionsOf({ mesh, "service/web": serviceOf(manyEndpoints(1_000, batchIdSourceFrom("plan"))) });
  expect(bytesOf(updateTo(updateTo(NO_ROUTES, sectionsOf({ mesh })).result, next))).toBeLessThan(8_000);
});

test("when one of 100 nodes gets a key, one leaves and one joins, the update has less than 600 bytes", async () => {
  const mesh = meshOf(Array.from({ length: 101 }, (_, at) => 100 + at));
  const first = updateTo(NO_ROUTES, sectionsOf({ mesh: { ...mesh, nodes: mesh.nodes.toSpliced(50, 1) } }));
  const nodes = mesh.nodes.slice(1).map((node) => (node.number === 107 ? { ...node, meshKey: "key" } : node));
  const next = sectionsOf({ mesh: { ...mesh, nodes } });
  const update = updateTo(first.result, next);
  expect(bytesOf(update)).toBeLessThan(600);
  const store = await RoutesStore.load(new MemoryDisk(), hasher);
  await deliver(store, first);
  await deliver(store, update);
  expect(store.sections).toEqual(next);
});

test("a large packed update is split into parts of limited size", async () => {
  const sections = sectionsOf({ mesh: meshOf([1]), "service/web": serviceOf(manyEndpoints(5_000)) });
  const update = updateTo(NO_ROUTES, sections);
  expect(update.frames.length).toBeGreaterThan(3);
  for (const frame of update.frames) expect(encodeFrame(frame).length).toBeLessThan(ROUTES_PART_BYTES + 200);
  const store = await RoutesStore.load(new MemoryDisk(), hasher);
  await deliver(store, update);
  expect(store.sections).toEqual(sections);
});

test("an agent whose stored service differs from the coordinator's keeps its routes and requests all again", async () => {
  const documentOf = (endpoints: readonly Endpoint[]): Sections =>
    sectionsOf({ mesh: meshOf([1]), "service/web": serviceOf(endpoints) });
  const stored = documentOf(manyEndpoints(3).slice(1));
  const store = await RoutesStore.load(new MemoryDisk(), hasher);
  await deliver(store, updateTo(NO_ROUTES, stored));
  const assumed = updateTo(NO_ROUTES, documentOf(manyEndpoints(2))).result;
  expect(await deliver(store, updateTo(assumed, documentOf(manyEndpoints(3))))).toBe("resync");
  expect(store.sections).toEqual(stored);
});

test("certificates are not compressed together with other sections", () => {
  const secret = sectionsOf({ "secret/a": { kind: "certificate", name: "a", hosts: [], pem: "key" } });
  const { frames } = updateTo(NO_ROUTES, { ...secret, ...sectionsOf({ mesh: meshOf([1]) }) });
  expect(joinRoutesParts(frames).delta.put).toEqual(secret);
});

test("nodes share an update only if they have the same routes and need the same routes in the same encoding", () => {
  const cache = new RoutesUpdateCache();
  const targetOf = (generation: number, ...nodes: number[]) => ({
    version: { epoch: 1, generation },
    sections: sectionsOf({ mesh: meshOf(nodes) }),
  });
  const [one, two, next] = [targetOf(1, 1), targetOf(1, 2), targetOf(2, 1)];
  const [atOne, atTwo] = [cache.get(NO_ROUTES, one, "packed"), cache.get(NO_ROUTES, two, "packed")];
  expect(cache.get(NO_ROUTES, one, "packed")).toBe(atOne);
  expect(cache.get(NO_ROUTES, one, "whole").frames[0]?.packed).toBeUndefined();
  expect(cache.get(atOne.result, next, "packed").frames).toHaveLength(0);
  expect(cache.get(atTwo.result, next, "packed").frames).toHaveLength(1);
  const later = { ...one, version: { epoch: 1, generation: 9 } };
  expect(cache.get(NO_ROUTES, later, "packed").frames[0]?.delta.generation).toBe(9);
});

test("connecting agents share an update only if they report the same version and the same hashes", () => {
  const cache = new RoutesUpdateCache();
  const sections = sectionsOf({ mesh: meshOf([1]) });
  const hashes = { mesh: sections["mesh"]?.hash ?? "" };
  const updateFor = (generation: number, reported: Record<string, string>): RoutesUpdate => {
    const from = cache.reportedRoutes({ version: { epoch: 1, generation }, hashes: { ...reported } });
    return cache.get(from, { version: { epoch: 1, generation: 9 }, sections }, "packed");
  };
  const first = updateFor(1, {});
  expect(updateFor(1, hashes).frames).toHaveLength(0);
  expect(updateFor(2, {}).frames[0]?.delta.base?.generation).toBe(2);
  expect(updateFor(1, {})).toBe(first);
  expect(first.frames[0]?.delta.base?.generation).toBe(1);
});
