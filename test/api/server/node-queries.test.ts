// Tests that read requests cannot use up the nodes' streams, and that a viewer makes davit install nothing.

import { expect, test } from "vitest";
import type { Actor } from "#api/server/context.ts";
import { NodeStreamLimits, RequestLimits } from "#api/server/limits.ts";
import { NodeQueries } from "#api/server/node-queries.ts";
import { scopesOfRole, scopesOfToken } from "#auth/roles.ts";
import { asId } from "#core/base/ids.ts";
import type { Role, UserToken } from "#core/model/records.ts";
import { settle } from "#test/fakes/fake-clock.ts";
import { serviceOf, stackOf, volumeOf } from "#test/fakes/stacks.ts";
import { deploy, refusal, serve } from "../serving.ts";

function actorOf(name: string, role: Role = "viewer"): Actor {
  return { id: asId<"token">(name), name, scopes: scopesOfRole(role) };
}

test("while a caller's node query runs, a hundred identical requests share a single follow-up query, and other callers are not delayed", async () => {
  const queries = new NodeQueries({ tokenErrorOf: () => undefined });
  const first = Promise.withResolvers<void>();
  let runs = 0;
  const query = async (): Promise<number> => {
    const run = ++runs;
    await first.promise;
    return run;
  };
  const running = queries.run(actorOf("ann"), "sizes", "", query);
  await settle();
  const waiting = Array.from({ length: 100 }, () => queries.run(actorOf("ann"), "sizes", "", query));
  const otherSubject = queries.run(actorOf("ann"), "sizes", "data", query);
  expect(await queries.run(actorOf("bob"), "sizes", "", async () => "at once")).toBe("at once");
  expect(runs).toBe(1);
  first.resolve();
  expect([await running, ...new Set(await Promise.all(waiting)), await otherSubject]).toEqual([1, 2, 3]);
});

test("viewers together can open only 40 streams to a node, so deployers can still open streams", () => {
  const limits = new NodeStreamLimits();
  const node = { id: "n1", name: "n1" };
  for (let stream = 0; stream < 40; stream++) limits.acquire(actorOf(`viewer ${stream % 2}`), node);
  expect(() => limits.acquire(actorOf("viewer 3"), node)).toThrow("viewers on n1 already has 40 open");
  for (let stream = 0; stream < 16; stream++) limits.acquire(actorOf("ci", "deployer"), node);
});

function confinedActor(stack: string, role: Role): Actor {
  return { ...actorOf(`${stack} ${role}`), scopes: scopesOfToken({ role, stack, confined: true } as UserToken) };
}

test("the confined tokens of one stack together leave streams for the viewers and deployers of other stacks", () => {
  const limits = new NodeStreamLimits();
  const open = (stack: string, role: Role) => limits.acquire(confinedActor(stack, role), { id: "n1", name: "n1" });
  for (let stream = 0; stream < 30; stream++) open("shop", "viewer");
  expect(() => open("shop", "viewer")).toThrow("the stack shop on n1 already has 30 open");
  for (let stream = 0; stream < 10; stream++) open("shop", "deployer");
  expect(() => open("shop", "deployer")).toThrow("the stack shop on n1 already has 40 open");
  open("blog", "viewer");
  open("blog", "deployer");
});

test("the confined tokens of one stack share the limit on requests at once", () => {
  const limits = new RequestLimits();
  for (let request = 0; request < 128; request++) limits.acquireForToken(confinedActor("shop", "viewer"));
  expect(() => limits.acquireForToken(confinedActor("shop", "deployer"))).toThrow("128 requests of the stack shop");
  limits.acquireForToken(confinedActor("blog", "deployer"));
});

test("a viewer can list a volume's backups, but cannot cause restic to be installed or the backup password to be sent to another node", async () => {
  const { client, clientOf, backend } = await serve();
  for (const name of ["n1", "n2"]) backend.model.node(name);
  const volume = { ...volumeOf("shop", "shop_data"), backup: { repository: "/mnt/nas" } };
  const db = serviceOf("shop", "db", { replicas: 1, volume: "shop_data" });
  await deploy(client, { ...stackOf("shop", [db]), volumes: [volume] });
  backend.run(3_000);
  const installs: boolean[] = [];
  backend.volumeSnapshots = async (_volume, _node, { mayInstall }) => (installs.push(mayInstall), []);
  const viewer = await clientOf("viewer");
  const ref = "shop_data";
  const node = (await client("GET /v1/volumes/{ref}", { ref })).nodes.includes("n1") ? "n2" : "n1";
  await viewer("GET /v1/volumes/{ref}/snapshots", { ref });
  expect((await refusal(viewer("GET /v1/volumes/{ref}/snapshots", { ref, node }))).code).toBe("forbidden");
  await client("GET /v1/volumes/{ref}/snapshots", { ref, node });
  expect(installs).toEqual([false, true]);
});
