// The problems that the coordinator finds in nodes, volumes, certificates and controllers. test/api/handlers/status.test.ts covers services and jobs.

import { expect, test } from "vitest";
import type { ClusterProblem } from "#contract/monitoring/status.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { type ClusterViews, findProblems } from "#core/problems/find-problems.ts";
import { nodeView, taskView } from "#test/cli/views.ts";

const NOTHING = {
  nodes: [],
  services: [],
  tasks: [],
  jobs: [],
  volumes: [],
  volumeDeletions: [],
  certificates: [],
  controllers: [],
  channels: [],
};
const VOLUME: VolumeView = {
  id: "v",
  name: "data",
  stack: "shop",
  driver: "local",
  external: false,
  nodes: [],
  index: 1,
};
const FULL_DISK = { cpuFraction: 0, memoryUsedBytes: 0, diskFreeBytes: 4, diskTotalBytes: 100 };

function day(number: number): string {
  return new Date(number * 86_400_000).toISOString();
}

function problemsIn(views: Partial<ClusterViews>): readonly ClusterProblem[] {
  return findProblems(
    {
      ...NOTHING,
      serviceRecords: [],
      runs: [],
      tokens: [],
      storage: { hostName: "manager", dataDir: "/data", disk: undefined, writeError: undefined },
      rootCauseNodeOf: () => undefined,
      coordinatorVersion: "0.1.0",
      isFailoverSuspended: false,
      coordinatorPauseOf: () => undefined,
      ageMsOf: () => 0,
      volumeWaitHintOf: () => undefined,
      ...views,
    },
    0,
  );
}

test.each([
  [{}, []],
  [{ presence: "joining", message: "not in contact yet" }, []],
  [{ availability: "drain" }, []],
  [{ agentVersion: "0.0.9" }, ["warning node_agent_outdated"]],
  [{ agentVersion: "0.10.0" }, []],
  [{ presence: "silent" }, ["warning node_down"]],
  [{ presence: "lost", measured: FULL_DISK }, ["error node_down"]],
  [{ presence: "confirmed dead" }, ["error node_down"]],
  [{ presence: "lost", needsUpgrade: true }, ["error node_needs_upgrade"]],
  [{ presence: "lost", refusal: "it followed another coordinator" }, ["error node_refuses_coordinator"]],
  [{ message: "Docker does not answer", engineTrouble: "Docker does not answer" }, ["error node_engine_down"]],
  [{ message: "network: no nft", measured: FULL_DISK }, ["warning node_degraded", "warning node_disk_low"]],
  [{ measured: { ...FULL_DISK, diskFreeBytes: 14 } }, ["warning node_disk_low"]],
  [{ measured: { ...FULL_DISK, diskFreeBytes: 15 } }, []],
  [{ measured: { ...FULL_DISK, diskFreeBytes: 60e9, diskTotalBytes: 1e12 } }, []],
  [{ measured: { ...FULL_DISK, diskFreeBytes: 40e9, diskTotalBytes: 1e12 } }, ["warning node_disk_low"]],
  [{ availability: "drain", presence: "lost" }, []],
  [{ availability: "drain", engineTrouble: "Docker does not answer" }, []],
  [{ availability: "drain", presence: "lost", refusal: "it followed another one" }, ["error node_refuses_coordinator"]],
] as const)("a node with the status %j is reported with the problems %j", (changes, expected) => {
  const problems = problemsIn({ nodes: [nodeView("n1", changes)] });
  expect(problems.map(({ severity, kind }) => `${severity} ${kind}`)).toEqual(expected);
});

test("the remedy for a route that a node's proxy rejects is to correct the route, not the host", () => {
  const message = "network: route a.test/ is left out because the proxy rejected it: bad address";
  const node = nodeView("n1", { message, ingressFault: "rejected" });
  expect(problemsIn({ nodes: [node] })[0]?.remedy).toContain("Correct that route");
});

test("a route that waits for the proxy's next reload is no problem of the node, unless something else is wrong", () => {
  const node = nodeView("n1", { message: "network: ingress: a.test/: changes wait", fault: "network" });
  expect(problemsIn({ nodes: [{ ...node, ingressFault: "awaits_reload" }] })).toEqual([]);
  expect(problemsIn({ nodes: [node] })).toMatchObject([{ kind: "node_degraded" }]);
});

test.each([
  ["network", "cannot apply its network settings"],
  ["shutting_down", "is shutting down"],
] as const)("the summary for a connected node with the fault %s is '%s'", (fault, summary) => {
  expect(problemsIn({ nodes: [nodeView("n1", { message: "details", fault })] })).toMatchObject([{ summary }]);
});

test("when a node refuses the coordinator, the reported problem warns that the node's published ports may fail or serve old versions", () => {
  const [problem] = problemsIn({ nodes: [nodeView("n1", { presence: "lost", refusal: "it followed another one" })] });
  expect(problem?.remedy).toContain("published ports may fail or serve old versions");
});

test("when equally many nodes accept and refuse the coordinator, the top problem says the coordinator is paused, and confirm-dead is not suggested for an accepting node", () => {
  const accepting = nodeView("n1", { id: "accepting", presence: "silent" });
  const problems = problemsIn({
    nodes: [
      nodeView("n0", { presence: "lost" }),
      accepting,
      nodeView("n2", { presence: "silent", refusal: "refuses it: run as root on n2: repair" }),
    ],
    isFailoverSuspended: true,
    coordinatorPauseOf: (id) => ({ reason: "too few nodes accept it", isAcceptedByNode: id === accepting.id }),
  });
  expect(
    problems.map(({ subject, severity, remedy }) => [subject.name, severity, remedy.includes("confirm-dead")]),
  ).toEqual([
    ["n2", "error", false],
    ["n0", "error", true],
    ["n1", "warning", false],
  ]);
  expect(problems[0]?.summary).toContain("the coordinator makes no changes");
  expect(problems[0]?.reason).toMatch(/^too few nodes accept it.*run as root on n2: repair$/);
});

test("the problem reported for an unresponsive node keeps the same ID until the node is confirmed dead", () => {
  const ids = (["silent", "lost", "confirmed dead"] as const).map(
    (presence) => problemsIn({ nodes: [nodeView("n1", { presence, message: presence })] })[0]?.id,
  );
  expect(new Set(ids)).toEqual(new Set([`node_down:${nodeView("n1").id}`]));
});

test("when a volume's replaced data is on a removed node, the suggested remedy is to remove that data's record, not to start with an empty volume", () => {
  const replaced = { volume: "data", at: day(0) };
  const volume: VolumeView = { ...VOLUME, name: "data.replaced-1", removedNodes: ["n9"], replaced, services: [] };
  const [problem] = problemsIn({ volumes: [volume] });
  expect(problem?.remedy).toContain("run `davit volume rm data.replaced-1 --keep-data`");
});

test("each failure of a volume is reported as a separate problem with its own ID, under the volume's stack", () => {
  const volume: VolumeView = {
    ...VOLUME,
    removedNodes: ["n9"],
    transfer: { from: "n1", to: "n2", isHeld: false, message: "n2 is full" },
    copy: { node: "n3", message: "n3 is full" },
    backup: {
      failures: (["backup", "verify"] as const).map((kind) => ({ kind, at: day(0), message: `${kind} failed` })),
      run: { id: "r", kind: "backup", since: day(-1), isOverdue: true, message: "n1 is down" },
    },
  };
  const problems = problemsIn({ volumes: [volume] });
  expect(problems.map(({ id, reason }) => [id, reason])).toEqual([
    ["volume_backup_failed:v:backup", "backup failed"],
    ["volume_backup_failed:v:verify", "verify failed"],
    ["volume_backup_overdue:v:backup", "n1 is down"],
    ["volume_copy_failed:v", "n3 is full"],
    ["volume_move_failed:v", "n2 is full"],
    ["volume_node_removed:v", "its data is on n9, which was removed"],
  ]);
  for (const { subject } of problems) expect(subject).toEqual({ kind: "volume", id: "v", name: "data", stack: "shop" });
  expect(problems[4]?.remedy).toContain("davit volume move data n1");
});

test("no problem is reported for a volume while its move, replication and backup are in progress", () => {
  const volume: VolumeView = {
    ...VOLUME,
    transfer: { from: "n1", to: "n2", isHeld: true },
    copy: { node: "n3" },
    backup: { run: { id: "r", kind: "backup", since: day(0), message: "it waits for the move" } },
  };
  expect(problemsIn({ volumes: [volume] })).toEqual([]);
});

test("expiring and unissued certificates are reported as problems, with errors listed first", () => {
  const valid = { state: "valid", hosts: [], index: 1 } as const;
  const expiresIn = (days: number) => ({ notAfter: day(days), notAfterMs: Date.parse(day(days)) });
  const certificates = [
    ...[-1, 13, 15].map((left) => ({ ...valid, source: "own" as const, name: `in ${left}`, ...expiresIn(left) })),
    { ...valid, source: "acme", name: "fine", ...expiresIn(1) },
    { ...valid, source: "acme", name: "again", trouble: "no answer" },
    { ...valid, source: "acme", name: "new", state: "failing", trouble: "no answer" },
  ] as const;
  expect(problemsIn({ certificates }).map((each) => `${each.severity} ${each.subject.name} ${each.summary}`)).toEqual([
    "error in -1 has expired",
    "error new could not be issued or renewed",
    "warning again could not be issued or renewed",
    "warning in 13 expires soon",
  ]);
});

test("one of the coordinator's controllers is reported as a problem after it fails three times in a row", () => {
  const lastRun = { at: day(0), ok: false, error: "the disk is full" };
  const controllers = [2, 3].map((failures) => ({ name: `c${failures}`, state: "idle" as const, lastRun, failures }));
  expect(problemsIn({ controllers })).toMatchObject([
    { id: "controller_failing:c3", reason: "the disk is full", failures: 3 },
  ]);
});

test("a failed volume restore is reported as a problem until the next backup, with a hint that the volume's data is unchanged", () => {
  const problemsOf = (at: number, lastAt: number, message = "no room"): readonly ClusterProblem[] =>
    problemsIn({
      volumes: [{ ...VOLUME, backup: { lastAt: day(lastAt), failures: [{ kind: "restore", at: day(at), message }] } }],
    });
  expect(problemsOf(-0.5, -3)[0]?.remedy).toContain("This restore has not changed the data");
  expect(problemsOf(-0.5, -0.25)).toEqual([]);
  expect(problemsOf(-2, -1, "ciphertext verification failed")[0]?.remedy).toContain("The repository is damaged");
});

test("when a volume's backup repository no longer exists, the reported problem says how to create a new repository", () => {
  const failures = [
    { kind: "backup", at: day(0), message: "Fatal: unable to open config file: file does not exist" },
  ] as const;
  const missing = { cause: "repository_gone", repository: "n2:/b" } as const;
  expect(problemsIn({ volumes: [{ ...VOLUME, backup: { repository: "n2:/b", missing, failures } }] })).toMatchObject([
    { remedy: expect.stringContaining("davit volume backup data --force") },
  ]);
});

test("a node gets a warning when its container runtime fails, unless the service caused the failure or a later task runs on that node", () => {
  const node = nodeView("n1");
  const rejected = {
    ...taskView("web.1"),
    nodeId: node.id,
    state: "rejected",
    stateAt: day(2),
    reason: "runc: not found",
    failureCause: "container_runtime",
  } as const;
  const running = { ...rejected, nodeId: "n2", state: "running", stateAt: day(3), reason: "" } as const;
  const reasonsWith = (...tasks: ClusterViews["tasks"]): readonly string[] =>
    problemsIn({ nodes: [node], tasks, rejectedTasks: [rejected] }).map(({ reason }) => reason);
  expect(reasonsWith(running, { ...running, nodeId: node.id, stateAt: day(1) })).toEqual(["web.1: runc: not found"]);
  expect(reasonsWith()).toEqual([]);
  expect(reasonsWith(running, { ...running, nodeId: node.id })).toEqual([]);
});

test("when Docker is down on a node with a full disk, the reported problem suggests freeing space", () => {
  const conditions = [
    { name: "engine", reason: "down" },
    { name: "disk", reason: "no room" },
  ] as const;
  const problems = problemsIn({ nodes: [nodeView("n1", { conditions: [...conditions], engineTrouble: "down" })] });
  expect(problems.find(({ kind }) => kind === "node_engine_down")?.remedy).toContain("Free disk space");
});

test.each([
  [
    { kind: "host_key_changed", fingerprint: "SHA256:a+b/c", isJumpHost: true },
    "davit node update n1 --host-key SHA256:a+b/c",
  ],
  [{ kind: "address_changed", address: "192.0.2.22:2222" }, "davit node update n1 --address 192.0.2.22:2222"],
  [{ kind: "jump_host_unreachable" }, undefined],
] as const)("for a lost node with the failure %j, the only suggested command is %s", (connectionFailure, command) => {
  const [problem] = problemsIn({ nodes: [nodeView("n1", { presence: "lost", connectionFailure })] });
  expect(problem?.remedy.match(/(?<=`)davit [^`]*/)?.[0]).toBe(command);
});

test.each([
  ["login_refused", "AllowUsers"],
  ["port_closed", "davit node update n1 --address '[2001:db8::1]:PORT'"],
] as const)("for a lost node with the failure %s, the remedy names %s", (kind, text) => {
  const node = nodeView("n1", { presence: "lost", address: "2001:db8::1", connectionFailure: { kind } });
  expect(problemsIn({ nodes: [node] })[0]?.remedy).toContain(text);
});
