// Runs the remedies for the problems of nodes and of the standby. That includes the replacement of a dead host with
// `davit node add`, and the cases in which it must refuse. The primary coordinator is on n1.

import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { nodeAssignment } from "#core/assignments/assignments.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { addNode } from "#core/commands/nodes/add-node.ts";
import { createKeyPair } from "#ssh/base/key-pair.ts";
import { fingerprint, hostKeyError } from "#ssh/keys/host-keys.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { CoordinatorMachine, NEW_BINARY } from "#test/cli/coordinator-machine.ts";
import { Harness, type HarnessOptions } from "#test/cli/harness.ts";
import { allLists, pinFrom } from "#test/fakes/pins.ts";
import { type ServiceChanges, serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { setList } from "#test/set-list.ts";
import { onlyCommandIn } from "./commands.ts";
import { expectRemedyEnds, paste, pasteRemedy, problemOf, problemsOf } from "./owner.ts";

const [N1, N2, N3] = [asId<"node">("n1"), asId<"node">("n2"), asId<"node">("n3")];
const NEW_KEY = Buffer.from(createKeyPair("host").publicKey.split(" ")[1] ?? "", "base64");
const CHANGED_KEY = { kind: "host_key_changed", fingerprint: fingerprint(NEW_KEY) } as const;
const env = { HOME: "/nonexistent" };
const AGREES = { env, answers: ["y"] };
const REPLACE_N2 = "node add --name n2 root@10.0.0.12";
const REPLACE_N2_ELSEWHERE = "node add --name n2 root@10.0.0.99";

/** Every joining host presents NEW_KEY. */
async function serveNodes(count: number): Promise<Serving> {
  const serving = await serve();
  const { backend } = serving;
  for (let number = 1; number <= count; number++) backend.model.node(`n${number}`, { rack: `r${number}` });
  backend.duringJoin = ({ knownHosts, acceptNewHostKey: acceptNew, ...target }) => {
    const error = hostKeyError({ kind: "known", knownHosts, acceptNew }, target, NEW_KEY);
    if (error !== undefined) throw error;
  };
  return serving;
}

async function servePair(count: number, flags = ""): Promise<Serving> {
  const serving = await serveNodes(count);
  await paste(serving, `davit standby add n2${flags}`);
  return serving;
}

async function serveDeadStandby(count = 3, flags = ""): Promise<Serving> {
  const serving = await servePair(count, flags);
  serving.backend.model.lose(N2);
  serving.backend.pair.problem = "standby_unreachable";
  return serving;
}

async function deployDatabase({ backend, client }: Serving, changes: ServiceChanges): Promise<void> {
  await deploy(client, stackOf("shop", [serviceOf("shop", "db", { replicas: 1, ...changes })]));
  backend.run(10_000);
  // The model's agents do not report that they have created a volume.
  const { volumePin } = backend.model.state;
  for (const pin of allLists(volumePin)) volumePin.set(pin.id, pinFrom({ ...pin, createdOnNodeIds: pin.nodeIds }));
}

async function runFailing({ client }: Serving, command: string, options: HarnessOptions = AGREES): Promise<Harness> {
  const cli = new Harness({ client, ...options });
  expect(await cli.run(...command.split(" ")), cli.screen).not.toBe(0);
  return cli;
}

describe("the replacement of a dead host", () => {
  test.each([
    ["node_down", undefined],
    ["node_down", CHANGED_KEY],
    ["coordinator_unprotected", CHANGED_KEY],
  ] as const)(
    "the remedy of %s gives a fresh host the labels and roles of the standby's node (%#)",
    async (kind, failure) => {
      const serving = await serveDeadStandby(4, " --witness n4");
      const { backend, client } = serving;
      await paste(serving, "davit node update n2 --role manager --generic gpu=2");
      backend.connectionFailureOf = (id) => (id === N2 ? failure : undefined);
      expect(await expectRemedyEnds(serving, kind, AGREES)).toContain(CHANGED_KEY.fingerprint);
      expect(await client("GET /v1/nodes/{ref}", { ref: "n2" })).toMatchObject({
        labels: { rack: "r2" },
        role: "manager",
        availability: "active",
        resources: { generic: { gpu: 2 } },
      });
      expect(await client("GET /v1/standby")).toMatchObject({ state: "protected", standby: "n2", witness: "n4" });
      expect(await problemsOf(serving)).toEqual([]);
    },
  );

  test.each(["root@10.0.0.13", "--name n3 root@10.0.0.99"])(
    "`node add %s` replaces the chosen witness",
    async (host) => {
      const serving = await servePair(4, " --witness n3");
      serving.backend.model.lose(N3);
      expect(await paste(serving, `davit node add ${host}`, AGREES)).toMatch(/witness +n3\n\nprotected/);
      expect(serving.backend.pair.row?.preferredWitness).toBe("new-n3");
    },
  );

  test.each([
    ["10.0.0.12", true],
    ["10.0.0.13", false],
  ])("with an old key of %s in the user's known_hosts, davit says how to remove it: %s", async (host, isNamed) => {
    const home = mkdtempSync(join(tmpdir(), "davit-home-"));
    onTestFinished(() => rmSync(home, { recursive: true }));
    mkdirSync(join(home, ".ssh"));
    writeFileSync(join(home, ".ssh/known_hosts"), `${host} ${createKeyPair("old").publicKey}\n`);
    const said = await paste(await serveDeadStandby(), `davit ${REPLACE_N2}`, { ...AGREES, env: { HOME: home } });
    expect(said.includes("ssh-keygen -R 10.0.0.12")).toBe(isNamed);
  });

  test("a failed join changes nothing, and after a failed installation of the standby the same command continues", async () => {
    const serving = await serveDeadStandby();
    const { backend } = serving;
    const { pair, model } = backend;
    backend.joinFails = new DavitError("bootstrap_failed", "apt has failed");
    expect((await runFailing(serving, REPLACE_N2)).stderr).toContain("apt has failed");
    expect([model.state.node.has(N2), pair.row?.standby]).toEqual([true, N2]);
    const success = pair.hostResult;
    [backend.joinFails, pair.hostResult] = [undefined, { exitCode: 1, stdout: "", stderr: "the disk is full" }];
    expect((await runFailing(serving, REPLACE_N2)).stderr).toMatch(
      /n2 was replaced, but.*the disk is full.*hint: to continue: davit standby add n2\n/s,
    );
    expect((await problemOf(serving, "coordinator_unprotected")).remedy).toContain("davit standby add n2");
    pair.hostResult = success;
    expect(await paste(serving, `davit ${REPLACE_N2}`, { env })).toContain("protected: any one machine may fail");
  });

  test.each([
    ["the user says no", "", { answers: ["n"] }, "nothing was changed"],
    ["nobody can be asked", " --accept-host-key", {}, "add --yes"],
    ["--yes comes without an accepted host key", " --yes", {}, "its host key is not known"],
  ])("nothing is replaced if %s", async (_name, flags, options, message) => {
    const serving = await serveDeadStandby();
    expect((await runFailing(serving, REPLACE_N2 + flags, { env, ...options })).stderr).toContain(message);
    expect(serving.backend.joinedBy).toEqual([]);
  });

  test("a script that adds a host at a dead node's address replaces that node only with --yes", async () => {
    const serving = await serveDeadStandby();
    const { node: nodes } = serving.backend.model.state;
    await paste(serving, "davit node add root@10.0.0.12 --accept-host-key", { env });
    expect(nodes.has(N2)).toBe(true);
    await paste(serving, "davit node add root@10.0.0.12 --accept-host-key --yes", { env });
    expect(nodes.has(N2)).toBe(false);
  });

  test.each<readonly [string, (backend: Serving["backend"]) => unknown]>([
    ["a coordinator runs on its host", ({ pair }) => (pair.problem = undefined)],
    ["its agent still answers", (backend) => (backend.needsUpgrade = () => true)],
    ["its host still answers", ({ links }) => Object.assign(links, { readHostKeys: async () => ({}) })],
    ["it may still be running", ({ model }) => (model.reconnect(N2), model.presence.set(N2, "silent"))],
    ["it may still be", (backend) => (backend.connectionFailureOf = () => ({ kind: "jump_host_unreachable" }))],
  ])("davit refuses before its question, and says that %s", async (reason, prepare) => {
    const serving = await serveDeadStandby();
    prepare(serving.backend);
    const { stderr, asked } = await runFailing(serving, REPLACE_N2_ELSEWHERE);
    expect([stderr, asked]).toEqual([expect.stringContaining(`cannot replace n2: ${reason}`), []]);
  });

  test("a node that returns while the new host is set up is not replaced", async () => {
    const serving = await serveDeadStandby();
    const { backend } = serving;
    backend.duringJoin = () => backend.model.reconnect(N2);
    expect((await runFailing(serving, `${REPLACE_N2_ELSEWHERE} --yes`)).stderr).toContain("it is connected");
    expect([backend.model.state.node.has(N2), backend.pair.row?.standby]).toEqual([true, N2]);
  });

  const { container, placement } = serviceOf("shop", "db").template;
  const constraints = [{ attribute: "node.labels.rack", operator: "==", value: "r2" }] as const;
  const template = { placement: { ...placement, constraints } };
  const mounts = [{ kind: "bind", source: "/srv/db", target: "/data", readOnly: false }] as const;
  test.each<readonly [string, ServiceChanges, string]>([
    ["a volume", { template, volume: "shop_data" }, "the data of shop_data"],
    ["a volume on each node", { mode: { kind: "global" }, volume: "shop_data" }, "shop_db (shop_data)"],
  ])("a service with %s does not start empty on the new host", async (_name, changes, message) => {
    const serving = await serveNodes(3);
    const { backend, client } = serving;
    await deployDatabase(serving, changes);
    backend.model.lose(N2);
    backend.run(60_000);
    expect(await expectRemedyEnds(serving, "node_down", AGREES)).toContain(message);
    expect(await client("GET /v1/nodes/{ref}", { ref: "n2" })).toMatchObject({ presence: "ready", tasks: 0 });
  });

  test("the new host is told to wait for the files of a service's folder", async () => {
    const serving = await serveNodes(3);
    const { model } = serving.backend;
    await deployDatabase(serving, { template: { ...template, container: { ...container, mounts } } });
    const folder = { nodeId: N2, nodeName: "n2", path: "/srv/db", directory: "old" };
    setList(model.state, "knownFolder", [folder]);
    model.lose(N2);
    serving.backend.run(60_000);
    expect(await expectRemedyEnds(serving, "node_down", AGREES)).toContain(
      "wait until n2 has their files again in /srv/db",
    );
    serving.backend.run(10_000);
    const node = model.state.node.values().find(({ name }) => name === "n2") ?? expect.fail("no n2");
    expect(node.id).not.toBe(N2);
    expect(nodeAssignment(model.state, node).knownFolders).toEqual({ "/srv/db": "old" });
  });

  test("the second copy of a volume can still be promoted after its node was replaced", async () => {
    const serving = await serveNodes(3);
    const { model } = serving.backend;
    model.availability(N1, "pause");
    model.availability(N3, "pause");
    await deployDatabase(serving, { volume: "shop_data" });
    model.availability(N3, "active");
    const [{ id } = expect.fail("no volume")] = model.state.volume.values();
    model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N3, snapshotAtMs: model.nowMs });
    model.lose(N2);
    await expectRemedyEnds(serving, "node_down", AGREES);
    expect((await problemOf(serving, "volume_node_removed")).remedy).toContain("davit volume promote shop_data");
    await serving.client("POST /v1/volumes/{ref}/promote", { ref: id });
  });

  test.each([REPLACE_N2, REPLACE_N2_ELSEWHERE])(
    "after `%s`, no advice for a volume needs the old host",
    async (line) => {
      const serving = await serveNodes(3);
      const { model } = serving.backend;
      for (const id of [N1, N3]) model.availability(id, "pause");
      await deployDatabase(serving, { volume: "shop_data" });
      model.availability(N3, "active");
      const [{ id } = expect.fail("no volume")] = model.state.volume.values();
      model.state.volumeReplica.set(id, { id, volumeIds: [id], nodeId: N3, snapshotAtMs: model.nowMs });
      const expectNoOldHost = async (kind: "volume_node_removed" | "service_degraded"): Promise<void> => {
        const { reason, remedy } = await problemOf(serving, kind);
        expect(`${reason}. ${remedy}`).not.toMatch(/host again|node add|--node former/);
      };
      model.lose(N2);
      await paste(serving, `davit ${line}`, AGREES);
      await expectNoOldHost("volume_node_removed");
      await expectNoOldHost("service_degraded");

      // The promotion turns the data on the old host into an old copy.
      await serving.client("POST /v1/volumes/{ref}/promote", { ref: id });
      serving.backend.run(10_000);
      model.lose(N3);
      serving.backend.run(60_000);
      await expectNoOldHost("service_degraded");
    },
  );
});

describe("other problems of nodes", () => {
  test("the remedy activates a node that was confirmed dead and answers again", async () => {
    const serving = await serveNodes(3);
    serving.backend.model.lose(N2);
    await paste(serving, "davit node confirm-dead n2", AGREES);
    serving.backend.model.reconnect(N2);
    await expectRemedyEnds(serving, "node_down");
  });

  test("while failover is suspended, the remedies confirm a node as dead, and then replace it", async () => {
    const serving = await serveNodes(2);
    serving.backend.model.presence.set(N2, "silent");
    serving.backend.model.failoverSuspended = true;
    await pasteRemedy(serving, "node_down", AGREES);
    await expectRemedyEnds(serving, "node_down", AGREES);
  });

  test.each(["node_agent_outdated", "node_needs_upgrade"] as const)(
    "the remedy of %s upgrades the agent",
    async (kind) => {
      const serving = await serveNodes(2);
      const { model, upgraded } = serving.backend;
      const status = model.state.nodeStatus.get(N2) ?? expect.fail("no status");
      model.state.nodeStatus.set(N2, { ...status, agentVersion: "0.0.1" });
      if (kind === "node_needs_upgrade") model.lose(N2);
      serving.backend.needsUpgrade = (id) => model.presence.get(id) === "lost";
      const work = (): void => {
        if (!upgraded.some(([id]) => id === N2)) return;
        model.state.nodeStatus.set(N2, status);
        model.reconnect(N2);
      };
      // The command installs the running program by default, and here that is not davit.
      const binary = join(mkdtempSync(join(tmpdir(), "davit-remedy-")), "davit");
      writeFileSync(binary, NEW_BINARY);
      const command = `davit ${onlyCommandIn((await problemOf(serving, kind)).remedy).join(" ")} --binary ${binary}`;
      const login = { ...env, SSH_AUTH_SOCK: "/nonexistent/agent" };
      await paste(serving, command, { ...AGREES, env: login, work, coordinatorHost: new CoordinatorMachine().host });
      expect(await problemsOf(serving)).toEqual([]);
    },
  );

  test("the remedy removes an edge node that is gone", async () => {
    const serving = await serveNodes(1);
    serving.backend.model.lose(serving.backend.model.edgeNode("pi1", "shop"));
    await expectRemedyEnds(serving, "node_down");
  });

  test.each([
    ["a new address", N2, { kind: "address_changed", address: "10.0.0.99" }],
    ["a new key of its jump host", N2, { ...CHANGED_KEY, isJumpHost: true }],
    ["the coordinator and a new key", N1, CHANGED_KEY],
  ] as const)("the remedy reconnects a node with %s", async (_name, id, failure) => {
    const serving = await serveNodes(3);
    const { backend } = serving;
    const hostKey = `ssh-ed25519 ${NEW_KEY.toString("base64")}`;
    backend.model.lose(id);
    backend.connectionFailureOf = () => failure;
    backend.links = { ...backend.links, readHostKeys: async () => ({ hostKey, jump: [] }) };
    const work = (): void => {
      const node = backend.model.state.node.get(id);
      if (node?.hostKey === hostKey || node?.address.host === "10.0.0.99") backend.model.reconnect(id);
    };
    await expectRemedyEnds(serving, "node_down", { work });
  });
});

describe("a standby that cannot take over", () => {
  test("the removal of the witness leaves a problem, whose acceptance covers no other fault and no later loss", async () => {
    const serving = await servePair(3);
    const { backend } = serving;
    const { model, pair } = backend;
    const third = model.state.node.get(N3) ?? expect.fail("no node");
    model.lose(N3);
    await paste(serving, "davit node rm --force n3");
    await expectRemedyEnds(serving, "coordinator_unprotected");

    pair.problem = "standby_disk";
    await runFailing(serving, "standby accept");
    expect((await problemOf(serving, "coordinator_unprotected")).reason).toContain("disk");
    pair.problem = undefined;
    expect(await problemsOf(serving)).toEqual([]);

    await backend.mutate(addNode(third, { volumeExistsByName: new Map(), hasVolumesOfOtherCluster: false }));
    expect((await runFailing(serving, "standby accept")).stderr).toContain("nothing to accept");
    await paste(serving, "davit node rm --force n3");
    expect((await problemOf(serving, "coordinator_unprotected")).reason).toContain("no third node");
  });

  test("an edge node does not count as a third node", async () => {
    const serving = await servePair(2);
    serving.backend.model.edgeNode("pi1", "shop");
    serving.backend.pair.problem = "no_witness";
    await paste(serving, "davit standby add n2");
    await expectRemedyEnds(serving, "coordinator_unprotected");
  });

  test.each([
    ["node rm --force n2", 4, "protected"],
    ["standby rm n2", 4, "protected"],
    ["node rm --force n2", 2, "none"],
  ])(
    "`%s` of a dead standby among %d nodes leaves a problem, and its remedy ends it",
    async (command, count, state) => {
      const serving = await serveDeadStandby(count);
      await paste(serving, `davit ${command}`, AGREES);
      await expectRemedyEnds(serving, "coordinator_unprotected");
      expect((await serving.client("GET /v1/standby")).state).toBe(state);
    },
  );

  test("the removal of a working standby leaves no problem", async () => {
    const serving = await servePair(3);
    await paste(serving, "davit standby rm n2");
    expect(await problemsOf(serving)).toEqual([]);
  });

  test.each(["standby_unreachable", "standby_has_no_data"] as const)(
    "the remedy for %s on a working node installs the standby again",
    async (kind) => {
      const serving = await servePair(3);
      const { pair } = serving.backend;
      pair.problem = kind;
      pair.duringHostCall = async () => void (pair.problem = undefined);
      await expectRemedyEnds(serving, "coordinator_unprotected");
    },
  );

  test.each(["n1", "n2", "pi1 --volumes"])("`node rm --force %s` refuses before it asks", async (args) => {
    const serving = await servePair(3);
    serving.backend.model.edgeNode("pi1", "shop");
    expect((await runFailing(serving, `node rm --force ${args}`)).asked).toEqual([]);
  });
});
