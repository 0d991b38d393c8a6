// Tests where a drain sends the volumes of a node, and what it says before and while it waits.

import { expect, test, vi } from "vitest";
import { groupVolumes, rankTargets } from "#cli/operations/nodes/move-targets.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { completeTransfer } from "#core/commands/volumes/transfer-stages.ts";
import { deploy, serve, type Serving } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { Harness } from "../../harness.ts";
import { join } from "../volumes/one-node-shop.ts";

/** The node n1 has two volumes of the stack site and one of shop. The nodes n2 and n3 are empty. */
async function serveStacks(): Promise<Serving> {
  const serving = await serve();
  const { backend, client } = serving;
  backend.localImageOf = () => ({ isPresent: true, volumes: [] });
  join(backend, "n1");
  for (const [stack, names] of Object.entries({ site: ["db", "html"], shop: ["db"] }))
    await deploy(
      client,
      stackOf(
        stack,
        names.map((name) => serviceOf(stack, name, { replicas: 1, volume: `${stack}_${name}` })),
      ),
    );
  backend.run(10_000);
  for (const name of ["n2", "n3"]) join(backend, name);
  return serving;
}

async function dryRun({ client, backend }: Serving, ...flags: string[]): Promise<Harness> {
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n1", "--dry-run", ...flags), cli.screen).toBe(0);
  const { node, volumeTransfer } = backend.model.state;
  expect([node.get("n1")?.availability, volumeTransfer.size]).toEqual(["active", 0]);
  return cli;
}

function targetsIn({ stdout }: Harness): Record<string, string | undefined> {
  return Object.fromEntries(
    [...stdout.matchAll(/^(\w+_\w+) +(n\d|\(stays)/gm)].map(([, volume, node]) => [volume, node]),
  );
}

function refuse({ backend }: Serving, isRefused: (volume: string, node: string) => boolean): void {
  backend.refuseMove = (to, volumeIds = []) => {
    if (volumeIds.some((id) => isRefused(backend.model.state.volume.get(id)?.name ?? "", to)))
      throw new DavitError("conflict", "the disk is too small", { kind: "no_space" });
  };
}

/** Completes each move, and returns its target. */
async function completeMoves({ backend }: Serving, count: number, after = (): void => undefined): Promise<string[]> {
  const targets: string[] = [];
  while (targets.length < count) {
    await vi.waitFor(() => expect(backend.model.state.volumeTransfer.size).toBe(1), { timeout: 20_000 });
    const [{ id, to } = { id: "", to: "" }] = backend.model.state.volumeTransfer.values();
    targets.push(to);
    after();
    await backend.mutate(completeTransfer(asId(id)));
    backend.run(20_000);
  }
  return targets;
}

test("a drain keeps the volumes of a stack together, and does not send all stacks to one node", async () => {
  const cli = await dryRun(await serveStacks(), "--move-volumes");
  expect(targetsIn(cli)).toEqual({ shop_db: "n2", site_db: "n3", site_html: "n3" });
});

test("a stack goes to the node that can take all its volumes, and is split only if there is none", async () => {
  const serving = await serveStacks();
  refuse(serving, (volume, node) => volume === "site_html" && node === "n3");
  expect(targetsIn(await dryRun(serving, "--move-volumes"))).toMatchObject({ site_db: "n2", site_html: "n2" });
  refuse(serving, (volume, node) => ["site_html n3", "site_db n2"].includes(`${volume} ${node}`));
  const cli = await dryRun(serving, "--move-volumes");
  expect(targetsIn(cli)).toMatchObject({ site_db: "n3", site_html: "n2" });
  expect(cli.stderr).toContain("no single node can take site_db and site_html");
});

test("with --to, a volume that the node cannot take stays, and its service's stop is a danger", async () => {
  const serving = await serveStacks();
  refuse(serving, (volume, node) => volume === "shop_db" && node === "n3");
  const cli = await dryRun(serving, "--to", "n3");
  expect(targetsIn(cli)).toEqual({ shop_db: "(stays", site_db: "n3", site_html: "n3" });
  expect(cli.stderr).toMatch(/the disk is too small.*danger: shop_db would stop/s);
});

test.each([
  ["n9", "n9"],
  ["n1", "that is the same node"],
  ["n2", "davit node activate n2"],
  ["n3", "n3 does not answer"],
])("--to %s is refused before anything changes, with the words %s", async (target, words) => {
  const { backend, client } = await serveStacks();
  backend.model.availability(asId("n2"), "pause");
  backend.model.presence.set(asId("n3"), "lost");
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n1", "--to", target, "--yes")).not.toBe(0);
  expect([cli.stderr, cli.stdout]).toEqual([expect.stringContaining(words), ""]);
});

test("a terminal asks after the plan, and no moves nothing", async () => {
  const { backend, client } = await serveStacks();
  const cli = new Harness({ client, answers: ["n"] });
  expect(await cli.run("node", "drain", "n1", "--to", "n2")).toBe(4);
  expect([targetsIn(cli)["shop_db"], cli.asked.length, backend.model.state.volumeTransfer.size]).toEqual(["n2", 1, 0]);
});

test("if a target has no room left, the drain shows a new plan, in which the stack is still together", async () => {
  const serving = await serveStacks();
  const cli = new Harness({ client: serving.client });
  const drained = cli.run("node", "drain", "n1", "--move-volumes", "--detach", "--timeout", "24h");
  const targets = await completeMoves(serving, 3, () => refuse(serving, (_, node) => node === "n3"));
  expect([await drained, targets], cli.screen).toEqual([0, ["n2", "n2", "n2"]]);
  expect(cli.stderr).toContain("the plan changes");
});

test("after an interruption, the rest of a stack follows the volume that has moved", async () => {
  const serving = await serveStacks();
  await serving.client("POST /v1/volumes/{ref}/move", { ref: "site_db", body: { node: "n2" } });
  await completeMoves(serving, 1);
  expect(targetsIn(await dryRun(serving, "--move-volumes"))).toMatchObject({ site_html: "n2" });
});

test("the replicas of a service form no group, and a volume that two stacks share joins them", () => {
  const volume = (name: string, stack: string, services: string[], replica?: number) => ({
    name,
    stack,
    services,
    nodes: [],
    ...(replica !== undefined && { replica }),
  });
  const volumes = [volume("a", "x", ["x_db"], 1), volume("b", "x", ["x_db"], 2), volume("c", "x", ["x_web"])];
  const groups = groupVolumes([...volumes, volume("d", "y", ["y_web"]), volume("e", "x", ["y_web"])]);
  expect(groups.map((group) => group.map(({ name }) => name).join(""))).toEqual(["a", "b", "cde"]);
});

test("a node with old data of one volume gets none of its stack, and the node with the backups comes last", () => {
  const nodes = ["n1", "n2", "n3", "n4"].map(
    (name) => ({ name, availability: "active", presence: "ready", tasks: 0 }) as const,
  );
  const group = [
    { name: "a", nodes: ["n1"], oldOn: ["n2"] },
    { name: "b", nodes: ["n1"], backup: { repository: "n3:/srv/backups" } as never },
  ];
  expect(rankTargets({ from: "n1", group, allVolumes: [], nodes, suggested: ["n2", "n3"], planned: [] })).toEqual([
    "n4",
    "n3",
  ]);
});

test("a replica avoids the node of another replica, even if that node has fewer tasks", () => {
  const nodes = ["n2", "n3"].map(
    (name, tasks) => ({ name, availability: "active", presence: "ready", tasks }) as const,
  );
  const [moving, other] = [
    { name: "a", services: ["db"], replica: 1, nodes: ["n1"] },
    { name: "b", services: ["db"], replica: 2, nodes: ["n2"] },
  ];
  const input = { from: "n1", group: [moving], allVolumes: [moving, other], nodes, suggested: ["n2"], planned: [] };
  expect(rankTargets(input)).toEqual(["n3", "n2"]);
});

test("of two equally empty nodes, the one without the primary coordinator gets the data", async () => {
  const serving = await serveStacks();
  serving.backend.pair.primaryName = "n2";
  expect(targetsIn(await dryRun(serving, "--move-volumes"))).toMatchObject({ shop_db: "n3" });
});

test.each([
  ["n1", /primary coordinator.*davit standby switch.*davit standby rm n1.*davit standby add n3/],
  ["n2", /standby coordinator.*run davit standby rm n2 and davit standby add n3/],
])("the drain of %s names its coordinator, and does not call the node empty", async (node, advice) => {
  const { backend, client } = await serve();
  for (const name of ["n1", "n2", "n3"]) join(backend, name);
  await new Harness({ client }).run("standby", "add", "n2");
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", node, "--to", "n3"), cli.screen).toBe(0);
  expect(cli.stderr).toMatch(advice);
  expect(cli.stdout).toMatch(/has no tasks left, but it still has the \w+ coordinator/);
});

test("a drain that waits says what keeps the replacement from starting, and so does its timeout", async () => {
  const { backend, client } = await serve();
  join(backend, "n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web", { replicas: 1 })]));
  backend.run(10_000);
  await client(
    "PATCH /v1/nodes/{ref}",
    { ref: "n1", body: { availability: "drain", drainDeadlineMs: 600_000 } },
    { consent: (await client("GET /v1/nodes/{ref}/dangers", { ref: "n1" })).map(({ id }) => id) },
  );
  backend.run(1_000);
  const cli = new Harness({ client });
  expect(await cli.run("node", "drain", "n1", "--deadline", "10m", "--timeout", "1s"), cli.screen).toBe(5);
  expect(cli.stderr.match(/shop_web\.1: its replacement: .*draining/g), cli.stderr).toHaveLength(2);
});

test("a dry run sends only reads to a coordinator that cannot check a move, because it might start one", async () => {
  const serving = await serveStacks();
  const routes: string[] = [];
  const older = new Proxy(serving.client, {
    apply: (target, _this, args: readonly unknown[]): unknown => {
      routes.push(String(args[0]));
      return args[0] === "GET /v1/version" ? Promise.resolve({ protocol: 11 }) : Reflect.apply(target, undefined, args);
    },
  });
  const cli = await dryRun({ ...serving, client: older }, "--to", "n3");
  expect([targetsIn(cli)["site_db"], routes.filter((route) => !route.startsWith("GET "))]).toEqual(["n3", []]);
});
