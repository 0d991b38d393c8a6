// Tests the `davit standby` commands and the checks of `davit takeover`, against the real API with a fake pair.

import { existsSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, onTestFinished, test } from "vitest";
import { throwIfOtherMemberRuns } from "#cli/commands/cluster/other-member.ts";
import { isCoordinatorFile, assertNoStoppedCoordinator } from "#cli/commands/standby/host.ts";
import { checkTakeover, describeRisk, offerToConfirmDead } from "#cli/commands/standby/takeover.ts";
import { standbyOptions } from "#cli/operations/install/unit.ts";
import type { StandbyView } from "#contract/cluster/standby.ts";
import { prepareStandbyData } from "#coordinator/pair/hosts/standby-data.ts";
import { serve } from "#test/api/serving.ts";
import { writeSmallFile } from "#workers/store/member-files.ts";
import { Harness } from "../../harness.ts";

async function clusterOf(count: number) {
  const { backend, client } = await serve();
  const ids = Array.from({ length: count }, (_, at) => backend.model.node(`n${at + 1}`));
  const run = async (...argv: string[]) => {
    const harness = new Harness({ client });
    return { exitCode: await harness.run(...argv), stdout: harness.stdout, stderr: harness.stderr };
  };
  return { backend, client, pair: backend.pair, ids, run };
}

describe("davit status with a standby", () => {
  async function problemsOf(count: number, problem?: "standby_disk") {
    const { pair, run, client } = await clusterOf(count);
    await run("standby", "add", "n2");
    pair.problem = problem;
    return (await client("GET /v1/status")).problems.filter(({ kind }) => kind === "coordinator_unprotected");
  }

  test("davit reports a problem with the reason when the standby cannot take over", async () => {
    expect(await problemsOf(3, "standby_disk")).toMatchObject([{ reason: expect.stringContaining("n2 cannot write") }]);
  });

  test("a standby with a witness is no problem, but one without a third node is", async () => {
    expect([await problemsOf(3), await problemsOf(2)]).toMatchObject([[], [{ severity: "warning" }]]);
  });

  test("davit reports a problem when the standby cannot reach a node", async () => {
    const { pair, run, ids } = await clusterOf(4);
    await run("standby", "add", "n2");
    pair.unreachedByStandby = ids.slice(3);
    expect((await run("status")).stdout).toContain("n2 does not reach n4");
  });
});

test("when the third node is off, `standby ls` names that node as the missing tie-breaking witness and gives no advice about firewalls", async () => {
  const { backend, pair, ids, run } = await clusterOf(3);
  await run("standby", "add", "n2");
  [pair.problem, pair.unreachedByStandby] = ["no_witness", ids.slice(2)];
  expect((await run("standby", "ls")).stdout).toMatch(/must reach a third node[^]*firewall/);
  for (const id of ids.slice(2)) backend.model.presence.set(id, "lost");
  const { stdout } = await run("standby", "ls");
  expect([stdout.includes("Start n3, or add another node"), stdout.includes("firewall")]).toEqual([true, false]);
  expect((await run("standby", "add", "n2")).exitCode).toBe(0);
});

describe("davit standby add", () => {
  test("`davit standby add` sends the node the secret key and the coordinator's options, adapted to the node's address, and prints each node's role", async () => {
    const { pair, run, client } = await clusterOf(4);
    Object.assign(pair.options, { "--listen": "10.0.0.11:7373", "--acme-email": "ops@example.org" });
    const { exitCode, stdout } = await run("standby", "add", "n2", "--witness", "n4");
    expect([exitCode, stdout]).toEqual([
      0,
      expect.stringMatching(/primary +n1\nstandby +n2\nwitness +n4\n\nprotected/),
    ]);
    const options = { "--listen": "10.0.0.12:7373", "--acme-email": "ops@example.org" };
    const secretKey = expect.stringMatching(/^.{44}$/);
    expect(pair.hostCalls).toMatchObject([{ node: "n2", verb: "add", request: { options, secretKey } }]);
    expect((await client("GET /v1/audit")).at(-1)).toMatchObject({ action: "standby.add", subject: "n2" });
  });

  test("while the standby is being installed, davit standby ls says so, and does not advise to repair it", async () => {
    const { pair, run } = await clusterOf(3);
    let during = "";
    pair.duringHostCall = async () => {
      pair.problem = "standby_unreachable";
      during = (await run("standby", "ls")).stdout;
    };
    await run("standby", "add", "n2");
    expect(during).toMatch(/the standby is being installed on n2\n$/);
    expect((await run("standby", "ls")).stdout).toContain("davit standby add n2");
  });

  test("with two machines, `davit standby add` succeeds once both coordinators have every change, and says what the setup still lacks", async () => {
    const { exitCode, stdout } = await (await clusterOf(2)).run("standby", "add", "n2");
    expect([exitCode, stdout]).toEqual([0, expect.stringMatching(/both have every change.*\n {2}davit node add HOST/)]);
  });

  test("with three machines, `davit standby add` fails with the reason if the standby does not become ready to take over", async () => {
    const { pair, run } = await clusterOf(3);
    pair.problem = "standby_disk";
    const { exitCode, stdout } = await run("standby", "add", "n2");
    expect(exitCode).not.toBe(0);
    expect(stdout).toContain("not protected: the standby n2 cannot write to its disk");
  });

  type Cluster = Awaited<ReturnType<typeof clusterOf>>;
  test.each<readonly [string, (cluster: Cluster) => unknown, string, string]>([
    ["the coordinator is not a service", ({ pair }) => (pair.isService = false), "n2", "sudo davit install"],
    ["the coordinator's machine is not a node", ({ pair }) => (pair.primaryName = ""), "n2", "davit node add"],
    ["the node has the primary", () => undefined, "n1", "the primary runs there"],
    ["the witness is a member", () => undefined, "n2 --witness n2", "must be a third node"],
    ["the node is an edge node", ({ backend }) => backend.model.edgeNode("pi1", "shop"), "pi1", "pi1 is an edge node"],
    [
      "the witness is an edge node",
      ({ backend }) => backend.model.edgeNode("pi1", "shop"),
      "n2 --witness pi1",
      "pi1 is an edge node",
    ],
    [
      "the node is lost",
      ({ backend }) => backend.model.presence.set("n2" as never, "lost"),
      "n2",
      "n2 does not answer",
    ],
    ["the agent is another build", ({ pair }) => (pair.agentSha256 = "b"), "n2", "run davit upgrade"],
  ])("davit standby add changes nothing if %s", async (_name, prepare, args, expected) => {
    const cluster = await clusterOf(3);
    prepare(cluster);
    expect((await cluster.run("standby", "add", ...args.split(" "))).stderr).toContain(expected);
    expect([cluster.pair.row, cluster.pair.hostCalls]).toEqual([undefined, []]);
  });

  test("a failed installation leaves no standby behind, but a failed repair keeps the existing one", async () => {
    const { pair, run } = await clusterOf(3);
    const [success, stderr] = [pair.hostResult, "davit: the disk is full\n  hint: free some space\n"];
    pair.hostResult = { exitCode: 1, stdout: "", stderr };
    expect((await run("standby", "add", "n2")).stderr).toMatch(/n2: the disk is full\n +hint: free some space/);
    expect(pair.row).toBeUndefined();
    pair.hostResult = success;
    await run("standby", "add", "n2");
    pair.hostResult = { exitCode: 1, stdout: "", stderr };
    await run("standby", "add", "n2");
    expect(pair.row).toBeDefined();
  });

  test("a standby does not copy the primary's address and data directory, and its installation fails if a file named in the primary's options is missing", () => {
    const machine = { hasAddress: () => false, hasFile: (path: string) => path === "/etc/hook" };
    const own = { "--data-dir": "/srv/davit", "--acme-email": "old@example.org" };
    const primary = { "--listen": "192.0.2.1:7373", "--acme-dns-hook": "/etc/hook", "--mesh-port": "5" };
    expect(standbyOptions(own, primary, machine)).toEqual({
      flags: { "--data-dir": "/srv/davit", "--acme-dns-hook": "/etc/hook" },
      notes: [expect.stringContaining("skipped --listen 192.0.2.1:7373")],
    });
    expect(() => standbyOptions(own, { "--acme-ca": "/etc/ca.pem" }, machine)).toThrow("that file is missing here");
  });
});

describe("a cluster with a standby", () => {
  test("while the standby waits to take over, `davit standby ls` suggests `davit takeover` and exits with 1", async () => {
    const { pair, run } = await clusterOf(3);
    expect(await run("standby", "ls")).toMatchObject({ exitCode: 0, stdout: expect.stringContaining("no standby") });
    await run("standby", "add", "n2");
    [pair.role, pair.problem] = ["waiting", "vote_unreachable"];
    const stdout = expect.stringMatching(/n2 is waiting.*neither n1 nor the witness n3.*\n {2}sudo davit takeover\n/);
    expect(await run("standby", "ls")).toMatchObject({ exitCode: 1, stdout });
    expect(JSON.parse((await run("standby", "ls", "--json")).stdout)).toMatchObject({ state: "waiting" });
  });

  test("`davit node rm` refuses to remove the node of the primary or of the standby, even with --force, and drains neither", async () => {
    const { run, client } = await clusterOf(3);
    await run("standby", "add", "n2");
    expect((await run("node", "rm", "n1", "--force")).stderr).toContain(
      "davit standby switch, then davit standby rm n1",
    );
    expect((await run("node", "rm", "n2", "--force")).stderr).toContain("first run davit standby rm n2");
    expect((await client("GET /v1/nodes")).map((node) => node.availability)).toEqual(["active", "active", "active"]);
  });

  test("`davit standby rm` refuses a node that is not the standby, and removes a standby whose host does not answer", async () => {
    const { pair, run } = await clusterOf(3);
    await run("standby", "add", "n2");
    expect((await run("standby", "rm", "n1")).stderr).toContain("davit standby switch");
    expect((await run("standby", "rm", "n3")).stderr).toContain("it has none");
    pair.hostResult = { exitCode: 1, stdout: "", stderr: "no answer" };
    const stderr = expect.stringContaining("its data and keys are still there");
    expect(await run("standby", "rm", "n2")).toMatchObject({ exitCode: 0, stderr });
    expect(pair.row).toBeUndefined();
  });

  test("`davit standby rm` does not advise deleting a data directory that no longer belongs to the standby", async () => {
    const { pair, run } = await clusterOf(3);
    await run("standby", "add", "n2");
    pair.hostResult = { exitCode: 0, stdout: '{"keptDataDir":"/srv/davit"}\n', stderr: "" };
    const { exitCode, stderr } = await run("standby", "rm", "n2");
    expect([exitCode, stderr]).toEqual([0, expect.stringContaining("/srv/davit is no longer that of this standby")]);
    expect(stderr).not.toContain("disable");
  });

  test("davit standby switch fails without a standby", async () => {
    const { exitCode, stderr } = await (await clusterOf(3)).run("standby", "switch");
    expect([exitCode === 0, stderr]).toEqual([false, expect.stringContaining("there is no standby")]);
  });
});

describe("davit takeover", () => {
  const view = (state: StandbyView["state"], kind = ""): StandbyView => ({
    state,
    isPaired: true,
    primary: "n1",
    standby: "n2",
    answeredBy: "n2",
    problem: { kind, message: "" },
    unreachedByStandby: [],
  });

  test("`davit takeover` is refused while a primary is running unless it is forced, and is always refused in a cluster without a standby", () => {
    expect(() => checkTakeover(view("protected"), false)).toThrow("the primary on n1 is running");
    expect(() => checkTakeover(view("none"), true)).toThrow("has no standby");
    for (const allowed of [view("waiting"), undefined]) expect(() => checkTakeover(allowed, false)).not.toThrow();
    expect(() => checkTakeover(view("unprotected"), true)).not.toThrow();
  });

  test("`davit takeover` refuses at once if the tie-breaking node reports that the primary works, unless the takeover is forced", () => {
    expect(() => checkTakeover(view("waiting", "primary_unreachable"), false)).toThrow("cannot take over");
    expect(() => checkTakeover(view("waiting", "primary_unreachable"), true)).not.toThrow();
  });

  test("`davit restore` is refused while the other coordinator (primary or standby) is running", () => {
    for (const running of [
      view("protected"),
      view("unprotected", "no_witness"),
      view("waiting", "primary_unreachable"),
    ])
      expect(() => throwIfOtherMemberRuns(running)).toThrow("second coordinator");
    for (const gone of [
      view("none"),
      view("unprotected", "standby_unreachable"),
      view("waiting", "vote_refused"),
      undefined,
    ])
      expect(() => throwIfOtherMemberRuns(gone)).not.toThrow();
  });

  test("`davit takeover` warns that changes will be lost if the other coordinator may have accepted changes alone", () => {
    expect(describeRisk(view("waiting", "vote_on_primary"))).toContain("Nothing is lost, unless n1");
    for (const risky of [view("waiting", "vote_refused"), view("waiting", "not_paired"), undefined])
      expect(describeRisk(risky)).toContain("are lost");
  });
});

test.each([
  ["lost", "y", 1, "confirmed dead"],
  ["lost", "n", 1, "lost"],
  ["ready", "y", 0, "ready"],
] as const)(
  "after a takeover, a node that is %s and the answer %s give %i questions, and the node is %s",
  async (presence, answer, questions, result) => {
    const { backend, client, ids } = await clusterOf(2);
    for (const id of ids.slice(0, 1)) backend.model.presence.set(id, presence);
    const harness = new Harness({ answers: [answer] });
    await offerToConfirmDead(harness.context(), client, "n1");
    const node = await client("GET /v1/nodes/{ref}", { ref: "n1" });
    expect([harness.asked.length, node.presence]).toEqual([questions, result]);
  },
);

describe("the data directory on a standby's machine", () => {
  test("davit standby rm deletes davit's own files, but not a user's copies of them", () => {
    const own = ["davit.db", "davit.db-wal", "davit.db.schema-14", "secret.key", "agent-x64-b79e376f.gz", "reserve"];
    const others = ["davit.db.bak", "secret.key.old", "agent-notes", "replaced-2026-01-01T00-00-00"];
    expect([...own, ...others].filter(isCoordinatorFile)).toEqual(own);
  });

  test("a standby is not installed over a stopped coordinator's data, unless that coordinator belonged to a primary-standby pair", () => {
    const folder = mkdtempSync(join(tmpdir(), "davit-standby-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    expect(() => assertNoStoppedCoordinator(folder)).not.toThrow();
    writeFileSync(join(folder, "davit.db"), "");
    expect(() => assertNoStoppedCoordinator(folder)).toThrow("has the data of a stopped coordinator");
    writeFileSync(join(folder, "member.json"), "{}");
    expect(() => assertNoStoppedCoordinator(folder)).not.toThrow();
  });

  test("a former primary coordinator keeps its database when it is reinstalled as the standby", async () => {
    const folder = mkdtempSync(join(tmpdir(), "davit-standby-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const setUp = { clusterId: "c", secretKey: btoa("key"), memberText: '{"pair":"p","node":"n1"}', options: {} };
    writeSmallFile(folder, "member.json", setUp.memberText);
    writeFileSync(join(folder, "secret.key"), "key");
    const access = { load: async () => undefined, stagingDir: join(folder, "new"), replace: async () => "replaced" };
    await prepareStandbyData(folder, setUp, access);
    expect(existsSync(access.stagingDir)).toBe(false);
    await prepareStandbyData(folder, { ...setUp, memberText: '{"pair":"other","node":"n1"}' }, access);
    expect(existsSync(access.stagingDir)).toBe(true);
  });

  test("when the installation of a standby coordinator fails, the files that it wrote to the node are removed", async () => {
    const { pair, run } = await clusterOf(3);
    pair.hostResult = { exitCode: 1, stdout: "", stderr: "davit: cannot start the service" };
    expect((await run("standby", "add", "n2")).exitCode).not.toBe(0);
    expect(pair.hostCalls.map(({ verb }) => verb)).toEqual(["add", "rm"]);
  });
});

test("`standby add` installs nothing while a node refuses the coordinator", async () => {
  const { pair, ids, run } = await clusterOf(4);
  pair.refusingIds = ids.slice(3);
  const { exitCode, stderr } = await run("standby", "add", "n2");
  expect([exitCode, pair.row, pair.hostCalls]).toEqual([4, undefined, []]);
  expect(stderr).toContain("n4 refuses this coordinator");
});
