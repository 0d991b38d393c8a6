// The behaviours of a container engine that the agent relies on. The same tests run against the fake engine
// (behaviours.test.ts) and against real versions of Docker (test/lab/nodes/engines.test.ts), so the fake stays true.

import { afterEach, beforeEach, expect, test } from "vitest";
import type { TaskAssignment } from "#core/model/assignments.ts";
import type { ContainerEngine, EngineContainer, EngineEvent } from "#ports/container-engine.ts";
import { taskAssignmentOf } from "../agent-world.ts";

/** The HEALTHCHECK of the image `checked`. */
export const CHECK = {
  argv: ["test", "!", "-e", "/sick"],
  intervalMs: 1_000,
  timeoutMs: 30_000,
  retries: 2,
  startPeriodMs: 0,
};
/** Each program prints "ready". On SIGTERM it exits with 143, but `stubborn` ignores that. `plain` exposes port 8080. */
export const IMAGES = { plain: "plain:1", stubborn: "stubborn:1", checked: "checked:1" };

/** An engine with those images, and the means to act on its containers from outside. */
export type EngineHost = {
  readonly engine: ContainerEngine;
  /** It has web:v2, and no web:absent. Its web:foreign exists only for another architecture. */
  readonly registry: string;
  readonly whileRegistryIsDown: (act: (registry: string) => Promise<void>) => Promise<void>;
  readonly setPaused: (id: string, isPaused: boolean) => Promise<unknown>;
  readonly setCheckFailing: (id: string, isFailing: boolean) => Promise<unknown>;
  /** Makes the program exit by itself, with code 3. */
  readonly endProgram: (id: string) => Promise<unknown>;
  /** Lets time pass until the condition holds. */
  readonly until: (what: string, holds: () => boolean | Promise<boolean>) => Promise<unknown>;
};

const LABEL = "davit.cluster=tests";
const NETWORK = "tests";
const VOLUME = { driver: "local", driverOpts: {}, labels: {}, external: false, mustExist: false };

let host: EngineHost;
let engine: ContainerEngine;
let events: EngineEvent[];

function create(
  image = IMAGES.plain,
  number = 1,
  changes: Partial<TaskAssignment> = {},
  request = {},
): Promise<string> {
  const usual = taskAssignmentOf(number, changes);
  const health = { ...usual.health, probe: { kind: "image" } } as const;
  const task = { ...usual, health, ...changes, container: { ...usual.container, image } };
  const labels = { "davit.cluster": "tests" };
  return engine.createContainer({ name: `web${number}`, labels, task, network: NETWORK, ...request }, {});
}

async function run(...argv: Parameters<typeof create>): Promise<string> {
  const id = await create(...argv);
  await engine.startContainer(id);
  await host.until("the program is ready", async () => (await logOf(id)) === "ready\n");
  return id;
}

async function logOf(id: string): Promise<string> {
  const chunks = engine.logs(id, { follow: false, timestamps: false, tty: false }, new AbortController().signal);
  return Buffer.concat((await Array.fromAsync(chunks)).map(({ bytes }) => bytes)).toString();
}

async function inspect(id: string): Promise<EngineContainer> {
  return (await engine.inspectContainer(id)) ?? expect.fail("the container is gone");
}

async function exec(id: string, command: "true" | "test"): Promise<number> {
  return await (
    await engine.exec(id, { argv: [command], tty: false, stdin: false }, () => {})
  ).exited;
}

const actions = () => events.map(({ action }) => action);
const untilEvent = (action: string, count = 1) =>
  host.until(`the event ${action}`, () => actions().filter((one) => one === action).length >= count);
const expectFailure = (kind: string, call: Promise<unknown>) => expect(call).rejects.toMatchObject({ kind });

export function testEngineBehaviours(open: () => EngineHost): void {
  let following: AbortController;
  beforeEach(async () => {
    host = open();
    engine = host.engine;
    events = [];
    following = new AbortController();
    await engine.ping();
    if ((await engine.inspectNetwork(NETWORK)) === undefined)
      await engine.createNetwork(NETWORK, "10.210.1.0/24", {}, {});
    await new Promise<void>((resolve, reject) => {
      engine.events(LABEL, following.signal, resolve, (event) => events.push(event)).catch(reject);
    });
  });
  afterEach(async () => {
    following.abort();
    for (const { id } of await engine.listContainers(LABEL)) await engine.removeContainer(id);
  });
  testStarts();
  testEnds();
  testPauses();
  testHealthChecks();
  testResources();
}

function testStarts(): void {
  test("a container has a process and a start time only once it is started, and a second start changes nothing", async () => {
    const id = await create();
    const imageId = (await engine.inspectImage(IMAGES.plain))?.id;
    const created = await inspect(id);
    expect(created).toMatchObject({ name: "web1", state: "created", imageId, exposedPorts: [8080] });
    expect(created.pid ?? created.startedAtMs).toBeUndefined();
    await engine.startContainer(id);
    const started = await inspect(id);
    expect(started).toMatchObject({ state: "running", pid: expect.any(Number), startedAtMs: expect.any(Number) });
    await engine.startContainer(id);
    expect(await inspect(id)).toEqual(started);
  });

  test("the list has no details, and the list and the events leave out containers without the label", async () => {
    const foreign = await create(IMAGES.plain, 2, {}, { labels: {} });
    const { id, name, labels, state, imageId } = await inspect(await run());
    expect(await engine.listContainers(LABEL)).toEqual([{ id, name, labels, state, imageId }]);
    await untilEvent("start");
    expect(actions()).toEqual(["create", "start"]);
    await engine.removeContainer(foreign);
  });

  test("a taken name, a missing image and a missing network are refused", async () => {
    await create();
    await expectFailure("name_taken", create());
    await expectFailure("image_not_found", create("absent:1", 2));
    await expectFailure("not_found", run(IMAGES.plain, 3, {}, { network: "absent" }));
  });

  test("a host port is taken until its container ends, also during a pause", async () => {
    const changes = { hostPorts: [{ published: 8099, target: 8080, protocol: "tcp" }] } as const;
    const first = await run(IMAGES.plain, 1, changes);
    await host.setPaused(first, true);
    const second = await create(IMAGES.plain, 2, changes);
    await expectFailure("port_taken", engine.startContainer(second));
    expect((await inspect(second)).state).toBe("created");
    await engine.removeContainer(first);
    await run(IMAGES.plain, 3, changes);
  });

  test("a command returns its exit code, and new limits keep the process", async () => {
    const id = await run();
    const { pid } = await inspect(id);
    expect([await exec(id, "true"), await exec(id, "test")]).toEqual([0, 1]);
    const { resources } = taskAssignmentOf(1);
    await engine.updateContainer(id, { ...resources, limits: { ...resources.limits, cpus: 0.5 } }, undefined);
    expect(await inspect(id)).toMatchObject({ state: "running", pid });
  });
}

function testEnds(): void {
  test("a program that exits leaves its exit code and its log, but no process", async () => {
    const id = await run();
    await host.endProgram(id);
    await untilEvent("die");
    await engine.stopContainer(id);
    await engine.killContainer(id);
    const ended = await inspect(id);
    expect(ended).toMatchObject({ state: "exited", exitCode: 3, finishedAtMs: expect.any(Number) });
    expect(ended.pid).toBeUndefined();
    expect(actions()).toEqual(["create", "start", "die"]);
    expect(await logOf(id)).toBe("ready\n");
    await expectFailure("conflict", exec(id, "true"));
  });

  test("an exited container takes new limits, and starts again with a new start time and health, and its log", async () => {
    const id = await run(IMAGES.checked);
    await untilEvent("health_status: healthy");
    await host.endProgram(id);
    await untilEvent("die");
    const { startedAtMs } = await inspect(id);
    const { resources } = taskAssignmentOf(1);
    await engine.updateContainer(id, { ...resources, limits: { ...resources.limits, cpus: 0.5 } }, undefined);
    expect(await inspect(id)).toMatchObject({ state: "exited", startedAtMs });
    await engine.startContainer(id);
    expect((await inspect(id)).startedAtMs).toBeGreaterThan(startedAtMs ?? Infinity);
    await untilEvent("health_status: healthy", 2);
    expect(await logOf(id)).toBe("ready\nready\n");
  });

  test("an exited container whose start is refused keeps its state and its start time", async () => {
    const changes = { hostPorts: [{ published: 8099, target: 8080, protocol: "tcp" }] } as const;
    const id = await run(IMAGES.plain, 1, changes);
    await engine.killContainer(id);
    const { startedAtMs } = await inspect(id);
    await run(IMAGES.plain, 2, changes);
    await expectFailure("port_taken", engine.startContainer(id));
    expect(await inspect(id)).toMatchObject({ state: "exited", startedAtMs });
  });

  test.each<[string, string, (id: string) => Promise<void>, number[], number]>([
    ["a stop", IMAGES.plain, (id) => engine.stopContainer(id, 60_000), [15], 143],
    ["a stop that the program ignores", IMAGES.stubborn, (id) => engine.stopContainer(id, 1_000), [15, 9], 137],
    ["a kill", IMAGES.plain, (id) => engine.killContainer(id), [9], 137],
  ])("%s reports its signals, and returns when the container has ended", async (_, image, end, signals, exitCode) => {
    const id = await run(image);
    const [ended] = await Promise.all([end(id).then(() => inspect(id)), untilEvent("die")]);
    expect(ended).toMatchObject({ state: "exited", exitCode });
    expect(events.flatMap((event) => ("signal" in event ? event.signal.number : []))).toEqual(signals);
  });

  test("a removal kills the container; then it can be stopped and removed again, but not started", async () => {
    const id = await run();
    await engine.removeContainer(id);
    await untilEvent("destroy");
    expect(actions()).toEqual(["create", "start", "kill", "die", "destroy"]);
    expect(await engine.inspectContainer(id)).toBeUndefined();
    for (const call of ["stopContainer", "killContainer", "removeContainer"] as const) await engine[call](id);
    await expectFailure("not_found", engine.startContainer(id));
    await expectFailure("not_found", logOf(id));
  });
}

function testPauses(): void {
  test("a paused container keeps its process, and refuses commands and starts", async () => {
    const id = await run();
    const { pid } = await inspect(id);
    await host.setPaused(id, true);
    await untilEvent("pause");
    expect(await inspect(id)).toMatchObject({ state: "paused", pid });
    await expectFailure("conflict", exec(id, "true"));
    await expectFailure("conflict", engine.startContainer(id));
    await host.setPaused(id, false);
    await untilEvent("unpause");
    expect(await inspect(id)).toMatchObject({ state: "running", pid });
  });

  test.each([
    ["stopContainer", 143],
    ["killContainer", 137],
  ] as const)("%s ends a paused container", async (call, exitCode) => {
    const id = await run();
    await host.setPaused(id, true);
    await engine[call](id);
    expect(await inspect(id)).toMatchObject({ state: "exited", exitCode });
  });
}

function testHealthChecks(): void {
  const healthOf = async (id: string) => (await inspect(id)).engineHealth ?? expect.fail("it has no health");

  test("the image's check makes a container healthy, and unhealthy after all retries", async () => {
    const id = await run(IMAGES.checked);
    expect((await engine.inspectImage(IMAGES.checked))?.hasHealthCheck).toBe(true);
    expect((await inspect(id)).engineCheck).toEqual(CHECK);
    await untilEvent("health_status: healthy");
    await host.setCheckFailing(id, true);
    await untilEvent("health_status: unhealthy");
    const health = await healthOf(id);
    expect(health).toMatchObject({ status: "unhealthy", output: "HEALTHCHECK: exit code 1" });
    expect(health.failedChecks).toBeGreaterThanOrEqual(CHECK.retries);
  });

  test("a check of the Compose file turns the image's check off", async () => {
    const health = { ...taskAssignmentOf(1).health, probe: { kind: "tcp", port: 80 } } as const;
    expect((await inspect(await run(IMAGES.checked, 1, { health }))).engineHealth).toBeUndefined();
  });

  // A pause that catches the start of a check can block Docker, so these pause long before the first check.
  const runWithInterval = (intervalMs: number) =>
    run(IMAGES.checked, 1, {
      health: { ...taskAssignmentOf(1).health, probe: { kind: "image" }, intervalMs },
      imageCheck: ["intervalMs"],
    });

  test("a pause makes a container unhealthy without a failed check, and its end does not undo that", async () => {
    const id = await runWithInterval(3_600_000);
    expect((await healthOf(id)).status).toBe("starting");
    for (const isPaused of [true, false]) {
      await host.setPaused(id, isPaused);
      expect(await healthOf(id)).toMatchObject({ status: "unhealthy", failedChecks: 0 });
    }
  });

  test("after a pause, no event reports that the check fails, but one reports that it passes", async () => {
    const id = await runWithInterval(4_000);
    await host.setCheckFailing(id, true);
    for (const isPaused of [true, false]) await host.setPaused(id, isPaused);
    await host.until("all retries have failed", async () => (await healthOf(id)).failedChecks >= CHECK.retries);
    await host.setCheckFailing(id, false);
    await untilEvent("health_status: healthy");
    expect(actions().slice(actions().indexOf("pause"))).not.toContain("health_status: unhealthy");
  });
}

function testResources(): void {
  test("a network lists its running containers, and can be removed only without them", async () => {
    const id = await run();
    const members = [{ containerId: id, address: "10.210.1.10" }];
    expect(await engine.inspectNetwork(NETWORK)).toMatchObject({ subnet: "10.210.1.0/24", members });
    await expect(engine.createNetwork(NETWORK, "10.210.2.0/24", {}, {})).rejects.toThrow("already exists");
    await expect(engine.removeNetwork(NETWORK)).rejects.toThrow("has active endpoints");
    await engine.killContainer(id);
    for (let count = 0; count < 2; count++) await engine.removeNetwork(NETWORK);
    expect(await engine.inspectNetwork(NETWORK)).toBeUndefined();
  });

  test("creating a volume again keeps its first options", async () => {
    const options = { type: "tmpfs", device: "tmpfs" };
    const path = await engine.createVolume({ ...VOLUME, name: "twice", driverOpts: options });
    expect(await engine.createVolume({ ...VOLUME, name: "twice" })).toBe(path);
    expect(await engine.inspectVolume("twice")).toEqual({ driver: "local", options });
  });

  test("a container creates a missing volume, which outlasts it", async () => {
    expect(await engine.inspectVolume("missing")).toBeUndefined();
    const mounts = [{ kind: "volume", volume: "missing", target: "/data", readOnly: false }] as const;
    await engine.removeContainer(
      await create(IMAGES.plain, 1, { container: { ...taskAssignmentOf(1).container, mounts } }),
    );
    expect(await engine.inspectVolume("missing")).toEqual({ driver: "local", options: {} });
  });

  test("a pulled image has a digest, and can be removed only without containers", async () => {
    const reference = `${host.registry}/web:v2`;
    await engine.pullImage(reference, undefined, () => {});
    const { id = "", digest } = (await engine.inspectImage(reference)) ?? {};
    expect(digest).toMatch(/^sha256:/);
    expect((await engine.inspectImage(id))?.tags).toEqual([reference]);
    expect(await engine.listImages()).toContainEqual(expect.objectContaining({ id, tags: [reference] }));
    const container = await create(reference);
    await expectFailure("conflict", engine.removeImage(reference));
    await engine.removeContainer(container);
    for (let count = 0; count < 2; count++) await engine.removeImage(reference);
    expect(await engine.inspectImage(id)).toBeUndefined();
  });

  test("a pull tells a missing image from another architecture and from a registry that is down", async () => {
    const pull = (reference: string) => engine.pullImage(reference, undefined, () => {});
    await expectFailure("image_not_found", pull(`${host.registry}/web:absent`));
    await expectFailure("wrong_platform", pull(`${host.registry}/web:foreign`));
    await host.whileRegistryIsDown((registry) => expectFailure("registry_unreachable", pull(`${registry}/web:v2`)));
  });
}
