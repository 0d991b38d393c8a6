// Tests how configs reach a container. The agent fetches them from the coordinator in chunks, verifies and stores them,
// mounts them with the requested owner and mode, and deletes unused ones. Both ends of the session are real.

import { createHash } from "node:crypto";
import { beforeAll, describe, expect, test } from "vitest";
import type { ConfigMount } from "#core/model/services/mounts.ts";
import { encodeFolder, type FolderEntry } from "#core/model/volumes/folder-contents.ts";
import { type AgentFrame, CONFIG_PART_CHARS } from "#core/protocol/frames.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { CHUNK_TIMEOUT_MS } from "#workers/agent/state/config-fetcher.ts";
import { assignStateToNode } from "#workers/agent/state/identity.ts";
import { type AgentWorld, NODE, sectionsOf, taskAssignmentOf } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys, type Keys } from "../coordinator-side.ts";
import { type Link, until } from "../link.ts";

let keys: Keys;
beforeAll(async () => {
  keys = await createKeys();
});

const TEXT = "listen 8080;\n";
const SITE = idOf(TEXT);

function idOf(contents: string): string {
  return createHash("sha256").update(contents).digest("hex");
}

function mountOf(changes: Partial<ConfigMount> = {}): ConfigMount {
  return { kind: "config", config: SITE, name: "site.conf", target: "/etc/site.conf", mode: 0o444, ...changes };
}

function taskWithMounts(...mounts: readonly ConfigMount[]): ReturnType<typeof taskAssignmentOf> {
  return taskAssignmentOf(1, { container: { ...taskAssignmentOf(1).container, mounts } });
}

function sideOf(world: AgentWorld, contents: readonly string[] = [TEXT]): CoordinatorSide {
  const side = new CoordinatorSide(keys, [{ epoch: 1, nonce: "a" }], world.clock);
  for (const text of contents) side.configs.set(idOf(text), Buffer.from(text).toString("base64"));
  return side;
}

/** Opens a session and sends the assignment over it. */
async function connect(
  world: AgentWorld,
  side: CoordinatorSide,
  work: ReturnType<typeof taskAssignmentOf>,
): Promise<Link> {
  side.sections = sectionsOf([NODE, work]);
  side.revision++;
  const { link, opening } = side.connect(world);
  (await opening).sendAssignments();
  await until("the work is held", () => world.core.assignments.tasks.size === 1);
  return link;
}

async function expectRunning(world: AgentWorld): Promise<void> {
  for (let turn = 0; turn < 200 && world.engine.running.length === 0; turn++) {
    await world.clock.advance(1);
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(world.engine.running, `${world.status(1)?.reason}`).toHaveLength(1);
}

function configRequests(link: Link): readonly AgentFrame[] {
  return link.agent.sent.filter((frame) => frame.type === "configRequest");
}

describe("a config that a task mounts", () => {
  test("a config is fetched and mounted into the container as a file with the requested owner and mode", async () => {
    const world = await agentWith(keys).start();
    await connect(world, sideOf(world), taskWithMounts(mountOf({ mode: 0o440, uid: 101, gid: 7 })));
    await expectRunning(world);
    const name = `configs/${SITE}.440.101.7`;
    expect(world.engine.running[0]?.configs).toEqual({ "/etc/site.conf": `/var/lib/davit/${name}` });
    expect(world.disk.durable.get(name)).toBe(TEXT);
    expect(world.disk.ownerships.get(name)).toEqual({ mode: 0o440, uid: 101, gid: 7 });
  });

  test("a large config is fetched with one request per chunk, so that heartbeats and lease renewals can pass in between", async () => {
    const large = "0123456789abcdef".repeat(10_000);
    const world = await agentWith(keys).start();
    const link = await connect(world, sideOf(world, [large]), taskWithMounts(mountOf({ config: idOf(large) })));
    await expectRunning(world);
    const parts = link.coordinator.sent.filter((frame) => frame.type === "config");
    expect(parts.length).toBe(Math.ceil((Math.ceil(large.length / 3) * 4) / CONFIG_PART_CHARS));
    expect(configRequests(link)).toHaveLength(parts.length);
    expect(world.disk.durable.get(`configs/${idOf(large)}`)).toBe(large);
  });

  test("a config is fetched only once, even if it is mounted several times or its task restarts", async () => {
    const world = await agentWith(keys).start();
    const link = await connect(world, sideOf(world), taskWithMounts(mountOf(), mountOf({ target: "/b", mode: 0o400 })));
    await expectRunning(world);
    expect(configRequests(link)).toHaveLength(1);
    world.engine.exit(world.engine.running[0]?.id ?? "", 1);
    await world.clock.advance(1_500);
    await expectRunning(world);
    expect(world.status(1)?.attempt).toBe(2);
    expect(configRequests(link)).toHaveLength(1);
  });

  test("a config is still available after a host reboot, without a coordinator", async () => {
    const world = await agentWith(keys).start();
    await connect(world, sideOf(world), taskWithMounts(mountOf()));
    await expectRunning(world);
    await world.reboot();
    await world.clock.advance(1_500);
    await expectRunning(world);
    expect(world.core.isConnected).toBe(false);
    expect(world.engine.running[0]?.configs).toHaveProperty(["/etc/site.conf"]);
  });

  test("a config and its mounted files are deleted from a node once no task there uses the config", async () => {
    const other = "other";
    const world = await agentWith(keys).start();
    const side = sideOf(world, [TEXT, other]);
    await connect(world, side, taskWithMounts(mountOf()));
    await expectRunning(world);
    await connect(world, side, taskWithMounts(mountOf({ config: idOf(other) })));
    const files = (): readonly string[] => [...world.disk.durable.keys()].filter((name) => name.includes(SITE));
    await until("it is gone", () => files().length === 0);
    expect(world.core.assignments.tasks.size).toBe(1);
  });

  test("when a host rejoins as a different node, the agent deletes the configs that it stored before", async () => {
    const world = await agentWith(keys).start();
    await connect(world, sideOf(world), taskWithMounts(mountOf()));
    await expectRunning(world);
    expect(world.disk.durable.has(`configs/${SITE}`)).toBe(true);
    await assignStateToNode(world.disk, { nodeId: "a", nodeName: "a", clusterId: "a", issuerKeys: [] }, silentLog);
    await assignStateToNode(world.disk, { nodeId: "b", nodeName: "b", clusterId: "a", issuerKeys: [] }, silentLog);
    expect([...world.disk.durable.keys()].filter((name) => name.startsWith("configs/"))).toEqual([]);
  });
});

describe("a folder that is uploaded with a stack", () => {
  const entries: readonly FolderEntry[] = [{ kind: "file", path: "app.conf", mode: 0o444, data: btoa("a") }];
  const text = Buffer.from(encodeFolder(entries)).toString();
  // split into two chunks, like a larger folder
  const parts = [text.slice(0, 20), text.slice(20)];
  const ids = parts.map(idOf);
  const volume = { name: "shop_data", driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };
  const filled = taskAssignmentOf(1, { volumes: [{ ...volume, parts: ids }] });
  const place = "/var/lib/docker/volumes/shop_data/_data";

  test("an uploaded folder is assembled from its chunks, mounted into the container and deleted when no task on the node uses it", async () => {
    const world = await agentWith(keys).start();
    const side = sideOf(world, [...parts, TEXT]);
    const mount = { kind: "folder", name: "./conf", target: "/etc/app", parts: ids } as const;
    const work = taskAssignmentOf(1, { container: { ...taskAssignmentOf(1).container, mounts: [mount] } });
    await connect(world, side, work);
    await expectRunning(world);
    const path = world.engine.running[0]?.configs?.["/etc/app"] ?? "";
    expect(world.disk.folders).toEqual(new Map([[path, entries]]));
    // the first chunk stays in use, as when only the end of a folder has changed
    await connect(world, side, taskWithMounts(mountOf({ config: ids[0] ?? "" })));
    await until("it is gone", () => world.disk.folders.size === 0);
    expect(await world.disk.list("configs")).toContain(ids[0]);
  });

  test("an uploaded folder is copied into a new volume once, and not again when the task restarts", async () => {
    const world = await agentWith(keys).start();
    await connect(world, sideOf(world, parts), filled);
    await expectRunning(world);
    expect(world.disk.folders.get(place)).toEqual(entries);
    world.disk.folders.clear();
    world.engine.exit(world.engine.running[0]?.id ?? "", 1);
    await world.clock.advance(1_500);
    await expectRunning(world);
    expect(world.disk.folders.size).toBe(0);
  });

  test("when the agent dies while copying an uploaded folder into a volume, the task's next attempt finishes the copy", async () => {
    const world = await agentWith(keys).start();
    world.engine.volumes.add("shop_data");
    await world.disk.write("volumes/shop_data.unfinished", "shop_data");
    await connect(world, sideOf(world, parts), filled);
    await expectRunning(world);
    expect(world.disk.folders.get(place)).toEqual(entries);
    expect(world.disk.durable.has("volumes/shop_data.unfinished")).toBe(false);
  });

  test("an uploaded folder is not copied into a volume that already exists", async () => {
    const world = await agentWith(keys).start();
    world.engine.volumes.add("shop_data");
    await connect(world, sideOf(world, parts), filled);
    await expectRunning(world);
    expect(world.disk.folders.size).toBe(0);
  });
});

describe("a config that does not arrive", () => {
  test("while no coordinator is connected, a task reports that it is waiting for its config, and it starts once a coordinator connects", async () => {
    const world = await agentWith(keys).start();
    await world.assign(taskWithMounts(mountOf()));
    await world.clock.advance(60_000);
    expect(world.engine.running).toEqual([]);
    expect(world.status(1)).toMatchObject({
      state: "preparing",
      attempt: 1,
      reason: expect.stringMatching(/config site\.conf has not arrived on n1, and no coordinator is connected/),
    });
    const side = sideOf(world);
    side.revision = 10;
    await connect(world, side, taskWithMounts(mountOf()));
    await expectRunning(world);
    expect(world.status(1)?.attempt).toBe(1);
  });

  test("when a config download is cut off, the agent fetches the config again after reconnecting, within the same task attempt", async () => {
    const large = "x".repeat(200_000);
    const world = await agentWith(keys).start();
    const side = sideOf(world, [large]);
    const work = taskWithMounts(mountOf({ config: idOf(large) }));
    side.sections = sectionsOf([NODE, work]);
    const { link, opening } = side.connect(world, (other) => {
      other.coordinator.alter = (frame) => {
        if (frame.type === "config" && frame.offset > 0) other.coordinator.close("the line is cut");
        return frame;
      };
    });
    (await opening).sendAssignments();
    await until("the stream ends", () => link.coordinator.closed !== undefined);
    await until("the agent hears of it", () => !world.core.isConnected);
    await world.clock.advance(10);
    expect(world.engine.running).toEqual([]);
    await connect(world, side, work);
    await expectRunning(world);
    expect(world.status(1)?.attempt).toBe(1);
  });

  test("a config is requested again after a timeout if the coordinator does not answer", async () => {
    const world = await agentWith(keys).start();
    const side = sideOf(world);
    side.sections = sectionsOf([NODE, taskWithMounts(mountOf())]);
    let swallowed = 0;
    const { link, opening } = side.connect(world, (other) => {
      other.coordinator.alter = (frame) =>
        frame.type === "config" && swallowed++ === 0 ? { ...frame, configId: "0".repeat(64) } : frame;
    });
    (await opening).sendAssignments();
    await until("query finished for", () => configRequests(link).length === 1 && swallowed === 1);
    await world.clock.advance(CHUNK_TIMEOUT_MS + 100);
    await expectRunning(world);
    expect(configRequests(link)).toHaveLength(2);
  });

  test("a config that arrives damaged fails the task's attempt with that reason, and the next attempt fetches the config again", async () => {
    const world = await agentWith(keys).start();
    const side = sideOf(world);
    side.sections = sectionsOf([NODE, taskWithMounts(mountOf())]);
    let altered = 0;
    const { opening } = side.connect(world, (other) => {
      other.coordinator.alter = (frame) =>
        frame.type === "config" && altered++ === 0
          ? { ...frame, data: Buffer.from("listen 6666;\n").toString("base64") }
          : frame;
    });
    (await opening).sendAssignments();
    await until("it arrived", () => altered === 1);
    await until("the attempt ended", () => world.status(1)?.state === "rejected");
    expect(world.status(1)?.reason).toMatch(/arrived damaged/);
    expect(world.disk.durable.has(`configs/${SITE}`)).toBe(false);
    await world.clock.advance(1_500);
    await expectRunning(world);
    expect(world.status(1)?.attempt).toBe(2);
  });

  test("when the coordinator does not have a config that the node requests, the task's attempt fails with that reason", async () => {
    const world = await agentWith(keys).start();
    await connect(world, sideOf(world, []), taskWithMounts(mountOf()));
    await until("the attempt ended", () => world.status(1)?.state === "rejected");
    expect(world.status(1)?.reason).toMatch(/the coordinator does not have it for this node/);
  });
});

test("a config that was damaged on disk is fetched again instead of being mounted", async () => {
  const world = await agentWith(keys).start();
  const link = await connect(world, sideOf(world), taskWithMounts(mountOf()));
  await expectRunning(world);
  world.disk.durable.set(`configs/${SITE}`, "listen 6666;\n");
  world.engine.exit(world.engine.running[0]?.id ?? "", 1);
  await world.clock.advance(1_500);
  await until("the attempt ended", () => world.status(1)?.state === "rejected");
  expect(world.status(1)?.reason).toMatch(/config site\.conf is gone from this host, or was damaged/);
  await world.clock.advance(5_000);
  await expectRunning(world);
  expect(configRequests(link)).toHaveLength(2);
  expect(world.disk.durable.get(`configs/${SITE}.444.0.0`)).toBe(TEXT);
});
