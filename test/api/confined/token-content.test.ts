// Tests that what a confined token has written does not run with a setting that an admin adds without a grant.

import { describe, expect, test } from "vitest";
import { addImage } from "#core/commands/images/images.ts";
import { confine } from "#core/confinement/confine.ts";
import { DockerClient, plainService, stackLabel, withContainer } from "#test/docker-api/serving.ts";
import { deploy, refusal, type Serving } from "../serving.ts";
import { backup, grant, MOUNTS_D, setUp, stack, X } from "./set-up.ts";

const BIND = { Type: "bind", Source: "/srv", Target: "/srv" } as const;
const WITH_BIND = { volumes: ["/srv:/srv"] };
const WITH_SHARED_SECRET = stack({ secrets: ["shared"] }, { secrets: { shared: { external: true } } });
const SHOP_NETWORK = { networks: { n: { name: "shop_default", external: true } } };

function pushAsToken({ backend }: Serving, name = "web:v1", digit = "1"): Promise<unknown> {
  const config = { digest: `sha256:${digit.repeat(64)}`, sizeBytes: 1 };
  const push = addImage({ name, stack: "ci" }, { config, layers: [], platform: "linux/amd64" });
  return backend.mutate(confine({ token: "ci", pattern: "ci" }, push));
}

/** Does what `docker service update --mount-add` does. */
function addBindMount({ client }: Serving): Promise<unknown> {
  return new DockerClient(client).update("ci_x", (spec) => withContainer(spec, { Mounts: [BIND] }));
}

describe("an image that a confined token has pushed", () => {
  test.each([
    ["mounts /srv of its node", stack(WITH_BIND)],
    ["uses the secret shared", WITH_SHARED_SECRET],
    ["uses the network shop_default", stack({ networks: ["n"] }, SHOP_NETWORK)],
    ["uses the volume other", stack(MOUNTS_D, { volumes: { d: { name: "other", external: true } } })],
    ["which has driver_opts", stack(MOUNTS_D, { volumes: { d: { driver_opts: { o: "bind", device: "/srv" } } } })],
  ])("does not replace the image of an admin's service with the setting '%s'", async (setting, spec) => {
    const serving = await setUp();
    await deploy(serving.client, spec);
    await pushAsToken(serving);
    const { message } = await refusal(deploy(serving.client, spec));
    expect(message).toContain(setting);
    expect(message).toContain("a confined token has pushed its image web:v1");
    const dryRun = serving.client("PUT /v1/stacks/{name}", { name: "ci", body: spec, dryRun: true });
    expect((await refusal(dryRun)).message).toBe(message);
  });

  test("runs with a bind mount once the admin names its digest, but the next push does not", async () => {
    const serving = await setUp();
    const { client } = serving;
    await pushAsToken(serving);
    const { hint = "" } = await refusal(deploy(client, stack(WITH_BIND)));
    await deploy(client, stack({ ...WITH_BIND, image: /with image: (\S+)\. /.exec(hint)?.[1] }));
    await client("POST /v1/services/{ref}/restart", X);
    await pushAsToken(serving, "web:v1", "2");
    const update = client("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v1" } });
    expect((await refusal(update)).message).toContain("has pushed its image");
  });

  test("does not take the place of a reference that it has as its name", async () => {
    const serving = await setUp();
    await pushAsToken(serving);
    const { reference } = [...serving.backend.model.state.image.values()].at(-1) ?? expect.fail("no image");
    await deploy(serving.client, stack({ image: reference }));
    await pushAsToken(serving, reference, "2");
    const { steps } = await deploy(serving.client, stack({ image: reference }));
    expect(steps.filter(({ kind }) => kind !== "unchanged")).toEqual([]);
  });

  test("gets no bind mount from docker service update", async () => {
    const serving = await setUp();
    await pushAsToken(serving);
    await deploy(serving.client, stack({ ports: ["9000:80"] }));
    await expect(addBindMount(serving)).rejects.toThrow("a confined token has pushed its image web:v1");
  });

  test("cannot have the name that functions use", async () => {
    await expect(pushAsToken(await setUp(), "davit:function")).rejects.toThrow("davit uses that name itself");
  });
});

describe("a service that a confined token has deployed", () => {
  const HOOK = { post_start: [{ command: ["cat", "/srv/file"] }] };
  const KEEPS = "it would keep what a confined token may have deployed";

  test("gets no bind mount from the Docker API, also after an admin's other updates, until that is granted", async () => {
    const serving = await setUp();
    await deploy(serving.ci, stack(HOOK));
    await expect(addBindMount(serving)).rejects.toThrow(KEEPS);
    await serving.client("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v2" } });
    await expect(addBindMount(serving)).rejects.toThrow("davit grant add ci bind=/srv");
    await grant(serving, "ci", "bind=/srv");
    await addBindMount(serving);
  });

  test("takes any setting after an admin has deployed it from a Compose file, but not after a rollback", async () => {
    const serving = await setUp();
    await deploy(serving.ci, stack(HOOK));
    await deploy(serving.client, WITH_SHARED_SECRET);
    await addBindMount(serving);
    await serving.client("POST /v1/services/{ref}/rollback", { ...X, body: { to: 1 } });
    await expect(addBindMount(serving)).rejects.toThrow(KEEPS);
  });

  test("can be updated, stopped, scaled and removed by an admin after its grant was removed", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    await grant(serving, "ci", "bind=/srv");
    await deploy(ci, stack(WITH_BIND));
    await client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["bind=/srv"] } });
    await client("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v2" } });
    await client("POST /v1/services/{ref}/stop", X);
    await client("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 0 } });
    expect(await client("DELETE /v1/services/{ref}", X)).toMatchObject({ version: 2 });
  });

  test("does not reach another stack's network as the sidecar of an admin's service", async () => {
    const { ci, client } = await setUp();
    const services = { x: { image: "web:v1" }, y: { image: "web:v1", network_mode: "service:x" } };
    await deploy(ci, stack({}, { services }));
    const body = stack({ networks: ["n"] }, SHOP_NETWORK);
    const { message } = await refusal(client("PUT /v1/stacks/{name}", { name: "ci", body, partial: true }));
    expect(message).toContain("ci_y: shares the network of ci_x, which uses the network shop_default");
  });
});

describe("the backup commands that a confined token has set", () => {
  const COMMANDS = backup({ repository: "/b", before: "cat /srv/file" });
  const Mounts = [BIND, { Type: "volume", Source: "ci_d", Target: "/d" } as const];
  const helper = (name: string) => plainService(`${name}_helper`, { Mounts }, { Labels: stackLabel(name) });

  async function setUpCommands() {
    const serving = await setUp();
    await grant(serving, "ci", "backup=/b");
    await deploy(serving.ci, stack(MOUNTS_D, COMMANDS));
    return { ...serving, docker: new DockerClient(serving.client) };
  }

  test("keep a service with a bind mount from mounting the volume, unless it is in another stack", async () => {
    const { docker } = await setUpCommands();
    expect(await docker.refusal("POST /services/create", helper("ci"))).toContain(
      "mounts /srv of its node, and a confined token has set the backup commands of its volume ci_d",
    );
    await docker.call("POST /services/create", helper("tools"));
  });

  test("are no change when the token deploys them again, and stay the token's when other settings change", async () => {
    const { ci, docker } = await setUpCommands();
    const { steps } = await deploy(ci, stack(MOUNTS_D, COMMANDS));
    expect(steps.filter(({ kind }) => kind !== "unchanged")).toEqual([]);
    await deploy(ci, stack(MOUNTS_D, backup({ repository: "/b", before: "cat /srv/file", schedule: "0 3 * * *" })));
    expect(await docker.refusal("POST /services/create", helper("ci"))).toContain("has set the backup commands");
  });

  test("no longer count after an admin has replaced them", async () => {
    const { client, docker } = await setUpCommands();
    await deploy(client, stack(MOUNTS_D, backup({ repository: "/b", before: "sync" })));
    expect(await docker.call("POST /services/create", helper("ci"))).toHaveProperty("ID");
  });

  test("may run with a bind mount if the admin's own Compose file has the same commands", async () => {
    const { client } = await setUpCommands();
    await deploy(client, stack({ volumes: ["d:/d", "/srv:/srv"] }, COMMANDS));
    expect(await client("GET /v1/services/{ref}", X)).toMatchObject({ version: 2 });
  });
});

describe("a secret whose grant was removed", () => {
  const change = ({ client }: Serving, value: string): Promise<unknown> =>
    client("PUT /v1/secrets/{name}", { name: "shared", body: { data: btoa(value), replace: true } });

  async function withRemovedGrant() {
    const serving = await setUp();
    await change(serving, "first");
    await grant(serving, "ci", "secret=shared");
    await deploy(serving.ci, WITH_SHARED_SECRET);
    await change(serving, "second");
    await serving.client("PATCH /v1/grants/{name}", { name: "ci", body: { remove: ["secret=shared"] } });
    return serving;
  }

  test.each([
    ["removes the service", ({ client }: Serving) => client("DELETE /v1/services/{ref}", X)],
    ["deploys the service without it", ({ client }: Serving) => deploy(client, stack())],
    ["grants it again", (serving: Serving) => grant(serving, "ci", "secret=shared")],
  ])("gets no new value in the token's service until an admin %s", async (_remedy, act) => {
    const serving = await withRemovedGrant();
    const { message, hint } = await refusal(change(serving, "third"));
    expect(message).toContain(
      "service ci_x: a confined token may have deployed it, and ci lacks the grant secret=shared",
    );
    expect(hint).toContain("davit service rm ci_x");
    await act(serving);
    await change(serving, "third");
  });

  test("lets an admin restart, scale and update the service with the value that it has", async () => {
    const { client } = await withRemovedGrant();
    await client("POST /v1/services/{ref}/restart", X);
    await client("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v2" } });
    expect(await client("POST /v1/services/{ref}/scale", { ...X, body: { replicas: 2 } })).toBeDefined();
  });

  test("gets new values in a service that an admin has deployed", async () => {
    const serving = await withRemovedGrant();
    await deploy(
      serving.client,
      stack({ secrets: ["shared"], command: ["own"] }, { secrets: { shared: { external: true } } }),
    );
    expect(await change(serving, "third")).toMatchObject({ name: "shared" });
  });
});

describe("what a restore has found only on the nodes", () => {
  /** Leaves the records as a restore from an earlier backup does. */
  function forgetAuthors({ backend }: Serving): void {
    const { serviceVersion, image } = backend.model.state;
    for (const { isFromConfinedToken: _author, ...version } of serviceVersion.values())
      serviceVersion.set(version.id, { ...version, isRebuiltFromTasks: true });
    image.clear();
  }

  test("counts as a confined token's version, also after an update that keeps parts of it", async () => {
    const serving = await setUp();
    await deploy(serving.ci, stack());
    forgetAuthors(serving);
    await expect(addBindMount(serving)).rejects.toThrow("it would keep what a confined token");
    await serving.client("POST /v1/services/{ref}/update", { ...X, body: { image: "web:v2" } });
    await expect(addBindMount(serving)).rejects.toThrow("it would keep what a confined token");
    await deploy(serving.client, stack(WITH_BIND));
  });

  test("counts as a confined token's image, until the admin names its digest", async () => {
    const serving = await setUp();
    await pushAsToken(serving);
    await deploy(serving.ci, stack());
    forgetAuthors(serving);
    const { message, hint = "" } = await refusal(deploy(serving.client, stack(WITH_BIND)));
    expect(message).toContain("a confined token may have pushed its image");
    await deploy(serving.client, stack({ ...WITH_BIND, image: /with image: (\S+)\. /.exec(hint)?.[1] }));
  });
});
