// Tests through the API that a confined token cannot use the tasks of an earlier service version, while they have a
// secret, a volume or a network that is not granted.

import { describe, expect, test } from "vitest";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { asId } from "#core/base/ids.ts";
import { buildServiceSection } from "#core/routes/service-routes.ts";
import { deploy } from "../serving.ts";
import { backup, forbidden, grant, MOUNTS_D, setUp, stack, X } from "./set-up.ts";

const OWN_VOLUME = { volumes: { d: {} } };

/** A canary update is refused for a service that writes to a volume, so a second service has the stack's volume. */
function twoServices(keys: object, topLevel: object): StackSpec {
  const services = { x: { image: "web:v1", ...keys }, y: { image: "web:v1", ...MOUNTS_D } };
  return stack({}, { services, ...OWN_VOLUME, ...topLevel });
}

const PLAIN = twoServices({}, {});
const CANARY = twoServices({ "x-davit": { update: { strategy: "canary", canaries: 1 } } }, {});
const WITH_HOOK = twoServices({}, backup({ repository: "/b", before: "cat /run/secrets/* > /d/seen" }));

test.each([
  ["image=registry.lab/private", { image: "registry.lab/private:1" }],
  ["dns=9.9.9.9", { dns: ["9.9.9.9"] }],
  ["priority", { "x-davit": { priority: 100, preempt: true } }],
])(
  "a canary update does not let a confined token keep or start old tasks that need the grant %s",
  async (needed, keys) => {
    const { ci, client, backend } = await setUp();
    await deploy(client, twoServices(keys, {}));
    backend.run(60_000);
    expect(await forbidden(deploy(ci, CANARY))).toContain(`\`davit grant add ci ${needed}\``);
  },
);

describe.each([
  ["secret=shared", { secrets: ["shared"] }, { secrets: { shared: { external: true } } }],
  ["volume=uploads", { volumes: ["u:/u"] }, { volumes: { d: {}, u: { name: "uploads", external: true } } }],
  ["network=shop_back", { networks: ["n"] }, { networks: { n: { name: "shop_back", external: true } } }],
])("a service that an admin has deployed, and that needs the grant %s", (needed, keys, topLevel) => {
  async function deployedByAdmin() {
    const serving = await setUp();
    await grant(serving, "ci", "backup=/b");
    await deploy(serving.client, twoServices(keys, topLevel));
    serving.backend.run(60_000);
    return serving;
  }

  test("the refusal of a file that drops the service names its deployed version", async () => {
    const { ci } = await deployedByAdmin();
    const text = await forbidden(deploy(ci, stack({}, { services: { z: { image: "web:v1" } } })));
    expect(text).toContain("ci_x would still run while this removes it, and in its deployed version 1");
  });

  test("a confined token cannot deploy the service without that setting until it has removed the service", async () => {
    const { ci, backend } = await deployedByAdmin();
    for (const spec of [PLAIN, CANARY, WITH_HOOK]) {
      const text = await forbidden(deploy(ci, spec));
      expect(text).toContain("in its deployed version 1");
      expect(text).toMatch(/\nask an admin for: .*\nOr remove the service with `davit service rm`/);
      expect(text).toContain(`\`davit grant add ci ${needed}\``);
    }
    await ci("DELETE /v1/services/{ref}", X);
    backend.run(30_000);
    await deploy(ci, WITH_HOOK);
  });

  test("while an admin's update takes the setting away, a confined token cannot use the stack, and afterwards it can", async () => {
    const { ci, client, backend, url, token } = await deployedByAdmin();
    await deploy(client, CANARY);
    backend.run(60_000);
    for (const act of [
      () => deploy(ci, WITH_HOOK),
      () => ci("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 4 } }),
      () => ci("POST /v1/volumes/{ref}/backup", { ref: "ci_d", body: { repository: "/b" } }),
      () => ci.exec("ci_x.1", { argv: ["sh"], tty: false }),
    ])
      expect(await forbidden(act())).toMatch(/in its earlier version 1[^]*wait until the tasks of that version/);
    const headers = { authorization: `Bearer ${token}` };
    const imported = await fetch(`${url}/v1/volumes/ci_d/data`, { method: "PUT", headers });
    expect(await imported.text()).toContain("in its earlier version 1");
    expect(await ci("GET /v1/grants")).toMatchObject([{ missing: [needed] }]);
    await client("POST /v1/rollouts/{ref}/promote", X);
    backend.run(120_000);
    await deploy(ci, WITH_HOOK);
  });

  test("a confined token can stop the service during that update, but cannot start it and its earlier version again", async () => {
    const { ci, client, backend } = await deployedByAdmin();
    await deploy(client, CANARY);
    backend.run(60_000);
    await ci("POST /v1/services/{ref}/stop", X);
    backend.run(60_000);
    expect(await forbidden(ci("POST /v1/services/{ref}/start", X))).toContain("in its earlier version 1");
  });
});

describe("a network of another stack that an admin's version adds to a service", () => {
  const NETWORKS = { networks: { n: { name: "shop_back", external: true }, own: {} } };
  const UPDATE = { "x-davit": { update: { strategy: "canary", canaries: 1 } } };

  /** Returns the excluded networks of the old task and of the new one. */
  async function excludedNetworks(name: string, ...grants: readonly string[]) {
    const serving = await setUp();
    const { client, backend } = serving;
    if (grants.length > 0) await grant(serving, name, ...grants);
    await deploy(client, stack({}, {}, name));
    backend.run(60_000);
    await deploy(client, stack({ ...UPDATE, networks: ["default", "n", "own"] }, NETWORKS, name));
    backend.run(60_000);
    const { state } = backend.world();
    const { id } = await client("GET /v1/services/{ref}", { ref: `${name}_x` });
    const tasks = [...state.task.values()].filter(({ serviceId }) => serviceId === id);
    const { endpoints = [] } = buildServiceSection(state, asId(id), tasks) ?? {};
    return [1, 2].map((version) => {
      const endpoint = endpoints.find(({ taskId }) => state.task.get(taskId)?.specVersion === version);
      return (endpoint ?? expect.fail(`version ${version} has no task`)).excludedNetworks;
    });
  }

  test("is closed to the old task of a confined stack, while a new network of the stack's own is not", async () => {
    expect(await excludedNetworks("ci")).toEqual([["shop_back"], undefined]);
  });

  test("is open to the old task if the network is granted, or if the stack has no confined token", async () => {
    expect(await excludedNetworks("ci", "network=shop_back")).toEqual([undefined, undefined]);
    expect(await excludedNetworks("blog")).toEqual([undefined, undefined]);
  });
});

test("a refused rollback names the version that has the setting, and says how to choose another", async () => {
  const { ci, client, backend } = await setUp();
  for (const spec of [stack({ volumes: ["/srv:/srv"] }), stack()]) {
    await deploy(client, spec);
    backend.run(60_000);
  }
  expect(await forbidden(ci("POST /v1/services/{ref}/rollback", { ...X, body: {} }))).toMatch(
    /in version 1, to which this would return, mounts \/srv of its node[^]*davit rollout history ci_x/,
  );
});
