// Tests the limits of stacks through the API: what is refused, what a stack above a limit may still do, and how an admin
// changes a limit.

import { createHash } from "node:crypto";
import { describe, expect, test } from "vitest";
import { createClient } from "#client/client.ts";
import type { DavitClient } from "#client/types.ts";
import { asId } from "#core/base/ids.ts";
import type { PortSpec, ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { serviceOf, stackOf, volumeOf, withPerReplicaVolumes } from "#test/fakes/stacks.ts";
import { confinedTo, grant } from "../confined/set-up.ts";
import { deploy, refusal, serve } from "../serving.ts";

const MIB = 1024 * 1024;

function shop(replicas: number, image = "web:v1"): StackSpec {
  return stackOf("shop", [serviceOf("shop", "web", { replicas, image })]);
}

function largeValues(mebibytes: number): Record<string, string> {
  return Object.fromEntries(Array.from({ length: mebibytes * 8 }, (_, at) => [`V${at}`, "x".repeat(MIB / 8 - 100)]));
}

function withPorts(name: string, from: number, count: number): ServiceSpec {
  const ports = Array.from({ length: count }, (_, at): PortSpec => ({
    target: at + 1,
    published: { from: from + at, to: from + at },
    protocol: "tcp",
    mode: "ingress",
  }));
  return serviceOf("shop", name, { replicas: 1, template: { ports } });
}

function scale(client: DavitClient, replicas: number): Promise<unknown> {
  return client("POST /v1/services/{ref}/scale", { ref: "shop_web", body: { replicas } });
}

describe("a change that takes a stack past a limit", () => {
  test("a deployment, dry run or scale-up that exceeds the task limit is refused, and the error shows the command that raises the limit", async () => {
    const { client } = await serve();
    await deploy(client, shop(2_500));
    const expected = {
      code: "too_large",
      message: "stack shop would have 2501 tasks, and the limit is 2500",
      hint: expect.stringContaining("davit limits --stack shop --tasks 5002"),
    };
    expect(await refusal(deploy(client, shop(2_501)))).toMatchObject(expected);
    expect(await refusal(deploy(client, shop(2_501), { dryRun: true }))).toMatchObject(expected);
    expect(await refusal(scale(client, 2_501))).toMatchObject(expected);
    expect((await client("GET /v1/services"))[0]?.desired).toBe(2_500);
  });

  test.each([
    [{ cpus: 7 }, "8 reserved CPUs, and the limit is 7"],
    [{ memory: 100 * MIB }, "101 MiB of reserved memory, and the limit is 100 MiB"],
  ])("the reservations of a stack's tasks together stay within %j", async (body, message) => {
    const { client } = await serve();
    await client("PATCH /v1/limits", { stack: "shop", body });
    const web = serviceOf("shop", "web", { replicas: 100 });
    const resources = { ...web.template.resources, reservations: { cpus: 0.07, memoryBytes: MIB, generic: {} } };
    await deploy(client, stackOf("shop", [{ ...web, template: { ...web.template, resources } }]));
    expect((await refusal(scale(client, 101))).message).toBe(`stack shop would have ${message}`);
  });

  test("fifty finished tasks that a job can keep count as one task", async () => {
    const { client } = await serve();
    const withHistory = (keptRuns: number) => {
      const mode = { kind: "replicated-job", concurrency: 2, completions: 10_000 } as const;
      const job = { after: [], overlap: "forbid", startingDeadlineMs: 0, timeoutMs: 0, keptRuns } as const;
      return stackOf("shop", [{ ...serviceOf("shop", "import", { replicas: 1 }), mode, job }]);
    };
    await deploy(client, withHistory(10), { dryRun: true });
    expect((await refusal(deploy(client, withHistory(100)))).message).toContain("20002 tasks");
  });

  test("fifty headers or addresses of an ingress route count as one route", async () => {
    const { client } = await serve();
    await client("PATCH /v1/limits", { body: { routes: 3 } });
    const requestHeaders = Object.fromEntries(Array.from({ length: 100 }, (_, at) => [`X-H${at}`, "1"]));
    const withDenied = (count: number) => {
      const deny = Array.from({ length: count }, (_, at) => `192.0.2.${at}`);
      const ingress = [{ host: "shop.test", path: "/", port: 80, tls: "off", requestHeaders, deny }] as const;
      return stackOf("shop", [{ ...serviceOf("shop", "web", { replicas: 1 }), ingress }]);
    };
    await deploy(client, withDenied(49));
    expect((await refusal(deploy(client, withDenied(50)))).message).toContain("4 ingress routes");
  });

  test("each user of an ingress route counts as one route towards the stack's limit on routes", async () => {
    const { client } = await serve();
    const users = Array.from({ length: 1_000 }, (_, at) => ({ name: `u${at}`, hash: "$6$salt$abcdefgh" }));
    const ingress = [{ host: "shop.test", path: "/", port: 80, tls: "off", users }] as const;
    const spec = stackOf("shop", [{ ...serviceOf("shop", "web", { replicas: 1 }), ingress }]);
    expect((await refusal(deploy(client, spec))).message).toContain("1001 ingress routes and users of routes");
    await client("PATCH /v1/limits", { body: { routes: 1_001 } });
    await deploy(client, spec);
  });

  test("partial deployments cannot add up to more ports than the limit", async () => {
    const { client } = await serve();
    await client("PATCH /v1/limits", { body: { ports: 15 } });
    await deploy(client, stackOf("shop", [withPorts("a", 10_000, 10)]));
    const body = stackOf("shop", [withPorts("b", 11_000, 10)]);
    const error = await refusal(client("PUT /v1/stacks/{name}", { name: "shop", body, partial: true, dryRun: true }));
    expect(error.message).toBe("stack shop would have 20 published ports, and the limit is 15");
  });

  test("a stack that exceeds a limit is refused before it is checked for other errors", async () => {
    const { client } = await serve();
    await client("PATCH /v1/limits", { body: { ports: 15 } });
    const samePortsTwice = stackOf("shop", [withPorts("a", 10_000, 10), withPorts("b", 10_000, 10)]);
    expect((await refusal(deploy(client, samePortsTwice))).code).toBe("too_large");
  });

  test.each([
    ["name their stack", true, "stack shop"],
    ["name no stack", false, "the objects that belong to no stack"],
  ])(
    "volumes that earlier deployments left behind count with their labels if they %s",
    async (_, hasStack, subject) => {
      const { client } = await serve();
      await client("PATCH /v1/limits", { body: { specifications: 1.5 * MIB } });
      const withVolume = (name: string): StackSpec => {
        const { stack: _stack, ...volume } = { ...volumeOf("shop", name), labels: largeValues(1) };
        return { ...shop(1), volumes: [hasStack ? { ...volume, stack: "shop" } : volume] };
      };
      await deploy(client, withVolume("first"));
      expect((await refusal(deploy(client, withVolume("second")))).message).toMatch(
        new RegExp(`^${subject} would have 2[.\\d]* MiB of specifications, and the limit is 1.5 MiB$`),
      );
    },
  );

  test("a service's specification counts towards the stack's size limit once per replica, because each task is sent with the settings", async () => {
    const { client } = await serve();
    await deploy(client, stackOf("shop", [serviceOf("shop", "web", { env: largeValues(1) })]));
    expect((await refusal(scale(client, 17))).message).toMatch(/MiB of specifications, and the limit is 16 MiB$/);
  });

  test("per-replica volumes count towards the stack's volume limit before they are created", async () => {
    const { client } = await serve();
    const service = withPerReplicaVolumes(serviceOf("shop", "web", { replicas: 1_000, volume: "shop_data" }));
    const error = await refusal(deploy(client, stackOf("shop", [service])));
    expect(error.message).toBe("stack shop would have 1001 volumes, and the limit is 1000");
  });

  test("a deploy is refused when the stack's stored service versions would exceed their size limit", async () => {
    const { client, backend } = await serve();
    await deploy(client, shop(1));
    const { serviceVersion } = backend.model.state;
    const [first] = serviceVersion.values();
    if (first === undefined) throw new Error("the service has no version");
    const spec = { ...first.spec, labels: largeValues(1) };
    for (let version = 100; version < 300; version++) {
      const id = `removed/${version}`;
      serviceVersion.set(id, { ...first, id, serviceId: asId<"service">("removed"), version, spec });
    }
    const error = await refusal(deploy(client, shop(1, "web:v2")));
    expect(error.message).toMatch(/^stack shop would have [\d.]+ MiB of stored versions, and the limit is 192 MiB$/);
    await client("DELETE /v1/stacks/{name}", { name: "shop" });
  });

  test("a deploy is refused before an uploaded folder is assembled if repeated parts would make the folder exceed the size limit", async () => {
    const { client } = await serve();
    const bytes = Buffer.alloc(400_000, "x");
    const config = { id: createHash("sha256").update(bytes).digest("hex"), data: bytes.toString("base64") };
    const web = serviceOf("shop", "web");
    const mounts = [
      { kind: "folder", name: "site", target: "/site", parts: Array<string>(1_000).fill(config.id) },
    ] as const;
    const service = { ...web, template: { ...web.template, container: { ...web.template.container, mounts } } };
    const error = await refusal(deploy(client, { ...stackOf("shop", [service]), configs: [config] }, { dryRun: true }));
    expect(error.message).toContain("the stack's folders are larger than 16 MiB together");
  });
});

test("a stack that exceeds a limit can still be redeployed, updated, stopped, started and scaled down, but cannot grow", async () => {
  const { client } = await serve();
  await deploy(client, shop(10));
  await client("PATCH /v1/limits", { body: { tasks: 2, specifications: 1_024 } });
  await deploy(client, shop(10));
  await deploy(client, shop(10, "web:v10"));
  await client("POST /v1/services/{ref}/stop", { ref: "shop_web" });
  await client("POST /v1/services/{ref}/start", { ref: "shop_web" });
  await client("POST /v1/services/{ref}/rollback", { ref: "shop_web", body: {} });
  await scale(client, 5);
  expect((await refusal(scale(client, 6))).message).toBe("stack shop would have 6 tasks, and the limit is 2");
});

test("when a token covers a pattern of stack names, the limits apply to all matching stacks together", async () => {
  const { client, url } = await serve();
  const body = { name: "ci", role: "deployer", stack: "pr*", confined: true } as const;
  const ci = createClient({ kind: "url", url, token: (await client("POST /v1/tokens", { body })).token });
  const preview = (name: string): StackSpec => stackOf(name, [serviceOf(name, "web", { replicas: 1_000 })]);
  await deploy(client, shop(2_000));
  for (const name of ["pr1", "pr2"]) await deploy(ci, preview(name));
  for (const dryRun of [true, false])
    expect(await refusal(deploy(ci, preview("pr3"), { dryRun }))).toMatchObject({
      message: "the stacks pr* together would have 3000 tasks, and the limit is 2500",
      hint: expect.stringContaining("davit limits --stack 'pr*' --tasks"),
    });
  expect((await ci("GET /v1/limits")).limits[0]).toMatchObject({ used: 2_000, usedBy: "pr*" });
  await client("PATCH /v1/limits", { stack: "pr*", body: { tasks: 3_000 } });
  await deploy(ci, preview("pr3"));
  await client("PATCH /v1/limits", { stack: "pr*", body: { tasks: 500 } });
  expect((await refusal(deploy(ci, preview("pr4")))).hint).toContain("davit limits --stack 'pr*' --tasks");
});

test.each(["shop", "sh*"])(
  "a confined token for %s has 200 routes, keeps more that are stored, and an admin can raise that",
  async (pattern) => {
    const serving = await serve();
    const withRoutes = (perService: number): StackSpec =>
      stackOf(
        "shop",
        ["a", "b", "c"].map((name) => ({
          ...serviceOf("shop", name, { replicas: 1 }),
          ingress: Array.from({ length: perService }, (_, at) => ({
            host: "shop.test",
            path: `/${name}${at}`,
            port: 80,
            tls: "off" as const,
          })),
        })),
      );
    await deploy(serving.client, withRoutes(0));
    await confinedTo(serving, pattern, "viewer");
    await deploy(serving.client, withRoutes(70));
    const { ci } = await confinedTo(serving, pattern);
    await grant(serving, "shop", "host=shop.test");
    for (const count of [70, 69]) await deploy(ci, withRoutes(count));
    expect((await refusal(deploy(ci, withRoutes(70)))).message).toMatch(/210 ingress routes.* the limit is 200$/);
    expect((await ci("GET /v1/limits")).limits).toContainEqual(expect.objectContaining({ name: "routes", limit: 200 }));
    await serving.client("PATCH /v1/limits", { stack: pattern, body: { routes: 210 } });
    await deploy(ci, withRoutes(70));
  },
);

describe("changing limits", () => {
  test("a limit for one stack overrides a limit for a name pattern, which overrides the limit for all stacks", async () => {
    const { client } = await serve();
    const limitOf = async (stack: string) => (await client("GET /v1/limits", { stack })).limits[0]?.limit;
    await client("PATCH /v1/limits", { stack: "shop", body: { tasks: 3 } });
    await client("PATCH /v1/limits", { stack: "shop*", body: { tasks: 2 } });
    await client("PATCH /v1/limits", { body: { tasks: 1 } });
    expect([await limitOf("shop"), await limitOf("shop-pr1"), await limitOf("blog")]).toEqual([3, 2, 1]);
    await deploy(client, shop(3));
    expect((await client("GET /v1/limits")).limits[0]).toEqual({ name: "tasks", limit: 1, used: 3, usedBy: "shop" });
    for (const query of [{ stack: "shop" }, { stack: "shop*" }, {}])
      await client("PATCH /v1/limits", { ...query, body: { tasks: null } });
    expect(await limitOf("shop")).toBe(2_500);
    expect((await client("GET /v1/limits")).settings).toEqual([]);
  });

  test("only an admin can change a stack's limit, and the stack name must be valid", async () => {
    const { client, clientOf } = await serve();
    const deployer = await clientOf("deployer", "shop");
    const body = { tasks: 9_000 };
    expect((await refusal(deployer("PATCH /v1/limits", { stack: "shop", body }))).code).toBe("forbidden");
    expect((await refusal(client("PATCH /v1/limits", { stack: "Shop!", body }))).code).toBe("invalid_input");
  });
});
