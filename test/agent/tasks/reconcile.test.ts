// Tests end to end, with an in-memory engine, how the agent prepares a task's image, volumes and ports. Also tests that
// it leaves foreign containers alone.

import { describe, expect, test } from "vitest";
import type { TaskAssignment, VolumeAssignment } from "#core/model/assignments.ts";
import type { DownloadProgress } from "#ports/container-engine.ts";
import { PROGRESS_INTERVAL_MS } from "#workers/agent/tasks/slow-downloads.ts";
import { AgentWorld, CLUSTER_ID, IMAGE, taskId, taskAssignmentOf } from "../agent-world.ts";

const VOLUME: VolumeAssignment = {
  name: "shop_data",
  driver: "local",
  driverOpts: {},
  labels: {},
  external: false,
  mustExist: false,
};

function withImage(image: string, pullPolicy: "missing" | "always" | "never" = "missing"): Partial<TaskAssignment> {
  return { container: { ...taskAssignmentOf(1).container, image, pullPolicy } };
}

describe("task start", () => {
  test("a task's container is created on the bridge with identifying labels and is healthy after its minimum ready time", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    const [container] = world.engine.running;
    expect(container?.name).toBe(`web.1.${taskId(1).slice(0, 8)}.1`);
    expect(container?.labels).toMatchObject({
      "davit.cluster": CLUSTER_ID,
      "davit.task": taskId(1),
      "davit.attempt": "1",
    });
    expect(world.engine.networks.get("davit0")?.subnet).toBe("10.210.1.0/24");
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 1, exhausted: false });
    expect(world.status(1)?.healthy, "it has not run for its settle time").toBeUndefined();
    await world.clock.advance(1_010);
    expect(world.status(1)).toMatchObject({ state: "running", healthy: true });
  });

  test("a container is inspected once after its start, although Docker also sends an event", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1));
    expect(world.engine.calls.filter((call) => call.endsWith(" c1"))).toEqual([
      "startContainer c1",
      "inspectContainer c1",
    ]);
  });

  test("reconciling running tasks again causes no disk writes and no status changes for them", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2));
    await world.clock.advance(2_000);
    const writes = world.disk.writes;
    const before = world.core.runs.all.get(taskId(1));
    await world.clock.advance(300_000);
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2), taskAssignmentOf(3, withImage("nope:v1", "never")));
    expect(world.core.runs.all.get(taskId(1))).toBe(before);
    expect(world.disk.writes - writes, "the work, and the new task's refusal").toBeLessThanOrEqual(4);
  });

  test("a task waits while another davit container has its IP address, for example after a dead node returns with its old containers", async () => {
    const world = await new AgentWorld().start();
    const next = { ...taskAssignmentOf(2), address: taskAssignmentOf(1).address };
    await world.assign(taskAssignmentOf(1));
    await world.assign(taskAssignmentOf(1), next);
    expect(world.status(2)?.reason).toBe(
      `waits for its address ${next.address}, still held by ${world.engine.running[0]?.name}`,
    );
    await world.assign(taskAssignmentOf(1, { desired: "shutdown" }), next);
    await world.clock.advance(2_000);
    expect(world.status(2)).toMatchObject({ state: "running", attempt: 1 });
  });

  test.each([
    ["runs", {}],
    ["waits for its start", { onlyPrepare: true }],
  ] as const)(
    "a container that %s is replaced when a restored coordinator gives its task another address, and frees the old one",
    async (_state, before) => {
      const world = await new AgentWorld().start();
      const first = taskAssignmentOf(1);
      const moved = { ...first, address: "10.210.1.99", restart: { ...first.restart, condition: "none" } } as const;
      await world.assign({ ...first, ...before });
      await world.assign(moved, { ...taskAssignmentOf(2), address: first.address });
      await world.clock.advance(5_000);
      expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
      expect(world.status(2)).toMatchObject({ state: "running", attempt: 1 });
      const addresses = world.engine.running.map(({ labels }) => [labels["davit.task"], labels["davit.address"]]);
      expect(Object.fromEntries(addresses)).toEqual({ [taskId(1)]: moved.address, [taskId(2)]: first.address });
    },
  );

  test("the agent touches no container before it receives its first assignments", async () => {
    const world = new AgentWorld();
    world.engine.addContainer({
      id: "old",
      name: "old",
      imageId: "",
      state: "running",
      labels: { "davit.cluster": CLUSTER_ID, "davit.task": taskId(9), "davit.attempt": "1" },
    });
    await world.start();
    await world.clock.advance(120_000);
    expect(world.engine.running.map((container) => container.id)).toEqual(["old"]);
  });

  test("a davit container whose task is not assigned to the node is stopped and removed, and non-davit containers are never touched", async () => {
    const world = new AgentWorld();
    const base = { imageId: "", state: "running" } as const;
    const ours = { "davit.cluster": CLUSTER_ID, "davit.task": taskId(9), "davit.attempt": "1" };
    world.engine.addContainer({ ...base, id: "ours", name: "ours", labels: ours });
    world.engine.addContainer({ ...base, id: "plain", name: "plain", labels: {} });
    world.engine.addContainer({
      ...base,
      id: "other",
      name: "other",
      labels: { ...ours, "davit.cluster": "o".repeat(25) },
    });
    world.engine.addContainer({ ...base, id: "half", name: "half", labels: { "davit.cluster": CLUSTER_ID } });
    await world.start();
    await world.assign(taskAssignmentOf(1));
    await world.clock.advance(60_000);
    expect([...world.engine.containersById.keys()].toSorted()).toEqual(["c1", "half", "other", "plain"]);
    expect(world.engine.calls.filter((call) => /(stop|kill|remove)Container (plain|other|half)/.test(call))).toEqual(
      [],
    );
  });
});

describe("images", () => {
  test("a task whose image is already on the node starts without contacting a registry", async () => {
    const world = new AgentWorld();
    world.engine.isRegistryDown = true;
    await world.start();
    await world.assign(taskAssignmentOf(1));
    expect(world.status(1)?.state).toBe("running");
    expect(world.engine.calls.filter((call) => call.startsWith("pullImage"))).toEqual([]);
  });

  test("a missing image is pulled once for all tasks that need it, with the login for its registry", async () => {
    const world = new AgentWorld([]);
    world.engine.registryImages.add(IMAGE);
    await world.start();
    const login = { username: "robot", password: "secret" };
    await world.assign(taskAssignmentOf(1), taskAssignmentOf(2), taskAssignmentOf(3), {
      kind: "logins",
      logins: { "registry.lab": login },
    });
    expect(world.engine.running).toHaveLength(3);
    expect(world.engine.calls.filter((call) => call.startsWith("pullImage"))).toHaveLength(1);
    expect(world.engine.logins).toEqual([login]);
    expect([...world.disk.durable.values()].join(), "logins are for tmpfs only").not.toContain("secret");
  });

  test("a task shows how much of its image has arrived, but only every few seconds and only during the download", async () => {
    const world = new AgentWorld([]);
    world.engine.registryImages.add(IMAGE);
    const pull = Promise.withResolvers<void>();
    let report: ((progress: DownloadProgress) => void) | undefined;
    world.engine.duringPull = (onProgress) => ((report = onProgress), pull.promise);
    await world.start();
    await world.assign(taskAssignmentOf(1));
    const reasonAfter = async (waitMs: number, progress: DownloadProgress) => {
      await world.clock.advance(waitMs);
      report?.(progress);
      await world.clock.advance(0);
      return world.status(1)?.reason;
    };
    expect(await reasonAfter(0, { receivedBytes: 1_024 })).toBe("");
    expect(await reasonAfter(PROGRESS_INTERVAL_MS, { receivedBytes: 2_048 })).toBe(
      "downloading the image: 2.0 KiB so far",
    );
    expect(await reasonAfter(1, { receivedBytes: 3_072 })).toBe("downloading the image: 2.0 KiB so far");
    expect(await reasonAfter(PROGRESS_INTERVAL_MS, { receivedBytes: 4_096, totalBytes: 8_192 })).toBe(
      "downloading the image: 4.0 KiB of 8.0 KiB",
    );
    pull.resolve();
    await world.clock.advance(0);
    expect(world.status(1)).toMatchObject({ state: "running", reason: "" });
  });

  test("a digest that a user wrote beside a tag is pulled without the tag, so that the node's tag stays as it is", async () => {
    const world = await new AgentWorld().start();
    const resolvedFrom = { image: "db:v1", pullPolicy: "missing" } as const;
    await world.assign(
      taskAssignmentOf(1, withImage("web:v2@sha256:ab", "missing")),
      taskAssignmentOf(2, { ...withImage("db:v1@sha256:cd", "missing"), resolvedFrom }),
    );
    const pulls = new Set(world.engine.calls.filter((call) => call.startsWith("pullImage")));
    expect(pulls).toEqual(new Set(["pullImage web@sha256:ab", "pullImage db:v1@sha256:cd"]));
  });

  test("with pull policy always, only the first attempt pulls, and a local image is used if the registry is down", async () => {
    const world = new AgentWorld();
    world.engine.isRegistryDown = true;
    await world.start();
    await world.assign(taskAssignmentOf(1, withImage(IMAGE, "always")));
    expect(world.status(1)?.state).toBe("running");
    world.engine.exit("c1", 1);
    await world.clock.advance(3_000);
    expect(world.status(1)).toMatchObject({ state: "running", attempt: 2 });
    expect(world.engine.calls.filter((call) => call.startsWith("pullImage"))).toHaveLength(1);
  });

  test.each([
    ["missing", false, "image nope:v1 was not found: check its name and tag, or push it"],
    ["never", false, "image nope:v1 is not on n1, and its pull policy is 'never'"],
    ["missing", true, "image nope:v1 is not on n1, and cannot be pulled: dial tcp: no route to host"],
  ] as const)(
    "a task with a missing image is rejected with a clear message (pull policy %s, registry down: %s)",
    async (policy, isDown, words) => {
      const world = await new AgentWorld().start();
      world.engine.isRegistryDown = isDown;
      await world.assign(taskAssignmentOf(1, withImage("nope:v1", policy)));
      expect(world.status(1)).toMatchObject({ state: "rejected", reason: words });
      expect(world.createCalls).toBe(0);
    },
  );
});

describe("volumes", () => {
  test("a new volume is created before its container", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { volumes: [VOLUME] }));
    const calls = world.engine.calls.filter((call) => /^create(Volume|Container)/.test(call));
    expect(calls.map((call) => call.split(" ")[0])).toEqual(["createVolume", "createContainer"]);
  });

  test("a task is rejected with a clear message if its volume has disappeared from the node, and no empty volume is created", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...VOLUME, mustExist: true }] }));
    await world.clock.advance(300_000);
    expect(world.engine.volumes.size).toBe(0);
    expect(world.createCalls).toBe(0);
    expect(world.status(1)?.reason).toContain("volume shop_data is gone from n1, where its data was");
  });

  test("if a task's volume disappears between two attempts, the second attempt is rejected", async () => {
    const world = await new AgentWorld().start();
    const mustExist = { ...VOLUME, mustExist: true };
    world.engine.volumes.add("shop_data");
    await world.assign(taskAssignmentOf(1, { volumes: [mustExist] }));
    world.engine.volumes.delete("shop_data");
    world.engine.exit("c1", 1);
    await world.clock.advance(2_000);
    expect(world.status(1)).toMatchObject({ state: "rejected", attempt: 2 });
    expect(world.engine.volumes.size).toBe(0);
  });

  const BIND = { type: "none", o: "bind", device: "/srv/private" };
  const startOn = async (driver: string, options: Record<string, string>, wanted: Partial<VolumeAssignment>) => {
    const world = await new AgentWorld().start();
    world.engine.volumes.add("shop_data");
    world.engine.volumeDrivers.set("shop_data", { driver, options });
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...VOLUME, ...wanted }] }));
    return world;
  };

  test.each([
    ["local", BIND, {}, "has other driver_opts than the Compose file (device, o, type)"],
    ["local", BIND, { ...BIND, device: "/srv/shop" }, "has other driver_opts than the Compose file (device)"],
    ["local", {}, BIND, "lacks the driver_opts of the Compose file"],
    ["sshfs:latest", {}, {}, "has the driver sshfs:latest instead of local"],
  ])("a task is rejected if the existing Docker volume differs: %s %j", async (driver, options, driverOpts, text) => {
    const world = await startOn(driver, options, { driverOpts, checksDriver: true, mustExist: true });
    expect(world.createCalls).toBe(0);
    expect(world.status(1)?.reason).toContain(`a Docker volume shop_data already exists on n1, and ${text}`);
    expect(world.status(1)?.reason).not.toContain("/srv");
  });

  test.each<[string, string, Record<string, string>, Partial<VolumeAssignment>]>([
    ["has the same options", "local", BIND, { driverOpts: BIND, checksDriver: true }],
    ["an earlier release has declared", "local", BIND, {}],
    ["is external", "local", BIND, { external: true, checksDriver: true }],
    ["is a copy without the option size", "local", {}, { driverOpts: { size: "1G" }, checksDriver: true }],
    ["a plugin made elsewhere", "ebs:latest", {}, { driver: "ebs", driverOpts: { device: "a" }, checksDriver: true }],
  ])("a task starts on an existing Docker volume that %s", async (_what, driver, options, wanted) => {
    expect((await startOn(driver, options, wanted)).createCalls).toBe(1);
  });

  test("davit never creates an external volume, and rejects a task whose external volume is missing", async () => {
    const world = await new AgentWorld().start();
    await world.assign(taskAssignmentOf(1, { volumes: [{ ...VOLUME, external: true }] }));
    expect(world.status(1)).toMatchObject({
      state: "rejected",
      reason:
        "external volume shop_data is not on n1: if another node has its data, run `davit volume adopt shop_data --node NODE`. For an empty volume, run `docker volume create shop_data` on n1",
    });
    expect(world.engine.volumes.size).toBe(0);
  });

  test("when an external volume was deleted after use, the task is rejected because the volume is gone, without advice to create an empty one", async () => {
    const world = await new AgentWorld().start();
    await world.assign(
      taskAssignmentOf(1, { volumes: [{ ...VOLUME, external: true, mustExist: true, hadHistory: true }] }),
    );
    expect(world.status(1)).toMatchObject({ state: "rejected", reason: expect.stringContaining("is gone from n1") });
  });
});

describe("host ports", () => {
  const hostPorts = [{ published: 8080, target: 80, protocol: "tcp" }] as const;

  test("a task is rejected if a process outside davit uses its host port, and the reason names that process", async () => {
    const world = await new AgentWorld().start();
    world.portOwners.set("8080/tcp", "nginx (pid 7)");
    await world.assign(taskAssignmentOf(1, { hostPorts }));
    expect(world.status(1)).toMatchObject({
      state: "rejected",
      reason: "port 8080/tcp is taken on n1 by nginx (pid 7): free it, or publish another port",
    });
  });

  test("a task waits for a host port that another davit task still uses", async () => {
    const world = await new AgentWorld().start();
    world.engine.stubborn.add(IMAGE);
    await world.assign(taskAssignmentOf(1, { hostPorts }));
    await world.assign(taskAssignmentOf(1, { hostPorts, desired: "shutdown" }), taskAssignmentOf(2, { hostPorts }));
    expect(world.status(2)).toMatchObject({ state: "preparing" });
    expect(world.status(2)?.reason).toContain("waits for port 8080/tcp, still held by web.1.");
    await world.clock.advance(11_000);
    expect(world.status(1)).toMatchObject({ state: "shutdown", exitCode: 137 });
    expect(world.status(2)).toMatchObject({ state: "running" });
  });

  test("a task waits for a host port on one address while another davit task uses that port on all addresses", async () => {
    const world = await new AgentWorld().start();
    world.engine.stubborn.add(IMAGE);
    const everywhere = [{ ...hostPorts[0], hostIp: "0.0.0.0" }];
    await world.assign(taskAssignmentOf(1, { hostPorts: everywhere }));
    // docker-proxy listens for the container, and the agent cannot link that process to a task
    world.portOwners.set("8080/tcp", "docker-proxy (pid 9)");
    await world.assign(
      taskAssignmentOf(1, { hostPorts: everywhere, desired: "shutdown" }),
      taskAssignmentOf(2, { hostPorts: [{ ...hostPorts[0], hostIp: "127.0.0.1" }] }),
    );
    expect(world.status(2)?.reason).toContain("waits for port 8080/tcp, still held by web.1.");
    world.portOwners.clear();
    await world.clock.advance(11_000);
    expect(world.status(2)).toMatchObject({ state: "running" });
  });
});
