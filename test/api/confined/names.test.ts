// Tests through the API that a confined token cannot reach another stack's objects or leftovers by their names.

import { describe, expect, test } from "vitest";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { checkForeignBackups } from "#core/backups/ownership.ts";
import { DavitError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { unclaimedVolume } from "#core/commands/backups/backup-sources.ts";
import type { Snapshot } from "#core/model/volumes/volume-backup.ts";
import { deploy, refusal } from "../serving.ts";
import { backup, forbidden, grant, MOUNTS_D, route, setUp, stack, WITH_DATA, X } from "./set-up.ts";

describe("names", () => {
  test("a confined token cannot create a service or volume whose full name falls under another stack, such as ci_a_b under ci_a", async () => {
    const { ci, client } = await setUp();
    await deploy(client, stack({}, {}, "ci_a"));
    await forbidden(deploy(ci, stack({ volumes: ["a_b:/d"] }, { volumes: { a_b: {} } })));
    expect(await forbidden(deploy(ci, stack({}, { services: { a_b: { image: "web:v1" } } })))).toContain("ci_a_b");
    await deploy(ci, stack({}, { services: { b_a: { image: "web:v1" } } }));
  });

  test("a stack-confined token cannot take over the data left by a removed volume of another stack", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(client, stack({ volumes: ["b:/d"] }, { volumes: { b: {} } }, "ci_a"));
    backend.run(10_000);
    await client("DELETE /v1/stacks/{name}", { name: "ci_a" });
    backend.run(30_000);
    await client("DELETE /v1/volumes/{ref}", { ref: "ci_a_b", data: false });
    expect(await forbidden(deploy(ci, stack({ volumes: ["a_b:/d"] }, { volumes: { a_b: {} } })))).toContain("ci_a_b");
  });

  test("a confined token cannot use backups that a removed stack may have made under the same volume name", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    backend.volumeSnapshots = async () => [];
    await grant(serving, "ci", "backup=/b", "backup=/c");
    const withBackups = (repository: string): StackSpec => {
      const settings = { "x-davit": { backup: { repository } } };
      return stack({ volumes: ["a_d:/a", "d:/d"] }, { volumes: { a_d: settings, d: settings } });
    };
    await deploy(ci, withBackups("/b"));
    backend.run(10_000);
    const list = (ref: string) => ci("GET /v1/volumes/{ref}/snapshots", { ref });
    const restore = (ref: string) => ci("POST /v1/volumes/{ref}/restore", { ref, body: {} });
    const force = (ref: string) => ci("POST /v1/volumes/{ref}/backup", { ref, body: { force: true } });
    for (const act of [list, force, restore]) {
      expect(await forbidden(act("ci_a_d"))).toMatch(/may be another stack's[^]*grant add ci volume=ci_a_d`$/);
      await act("ci_d");
    }
    await ci("POST /v1/volumes/{ref}/backup", { ref: "ci_a_d", body: {} });
    const { volumeBackup } = backend.model.state;
    for (const [id, record] of volumeBackup) volumeBackup.set(id, { ...record, ownedRepositories: ["/b"] });
    await list("ci_a_d");
    await restore("ci_a_d");
    expect(await forbidden(deploy(ci, withBackups("/c")))).toContain("has made no backup in /c");
    await grant(serving, "ci", "volume=ci_a_d");
    await deploy(ci, withBackups("/c"));
  });

  test("a confined token cannot deploy a volume if a removed volume of the same name has left driver options on a node", async () => {
    const { ci, client, backend } = await setUp();
    const plain = stack(MOUNTS_D, { volumes: { d: {} } });
    const onNode = stack(MOUNTS_D, { volumes: { d: { driver_opts: { type: "none", o: "bind", device: "/srv" } } } });
    await deploy(client, onNode);
    backend.run(10_000);
    await ci("DELETE /v1/services/{ref}", X);
    backend.run(30_000);
    await ci("DELETE /v1/volumes/{ref}", { ref: "ci_d", data: false });
    expect(await forbidden(deploy(ci, plain))).toContain("driver settings are still on a node");
  });

  test.each(["host", "ingress"])(
    "a range in %s mode cannot include the host-mode port of another stack's stopped service, unless the range came first or the port is granted",
    async (mode) => {
      const serving = await setUp();
      const { ci, client } = serving;
      const onRange = (published: string): StackSpec => stack({ ports: [{ target: 80, published, mode }] });
      const blogOn = (published: number): StackSpec =>
        stack({ ports: [{ target: 80, published, mode: "host" }] }, {}, "blog");
      await grant(serving, "ci", "port=9000-9099");
      await deploy(client, blogOn(9_001));
      await client("POST /v1/services/{ref}/stop", { ref: "blog_x" });
      expect(await forbidden(deploy(ci, onRange("9000-9099")))).toMatch(/a range without 9001.* ci port=9001`$/);
      await deploy(ci, onRange("9010-9019"));
      await deploy(client, blogOn(9_019));
      await deploy(ci, onRange("9010-9029"));
      await deploy(client, blogOn(9_050));
      await forbidden(deploy(ci, onRange("9010-9059")));
      await grant(serving, "ci", "port=9050");
      await deploy(ci, onRange("9010-9059"));
    },
  );

  test("a stack that is allowed a port range cannot use a host-mode port of another stack in that range, unless it used the port first", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    const onPort = (published: number, name = "ci"): StackSpec =>
      stack({ ports: [{ target: 80, published, mode: "host" }] }, {}, name);
    await grant(serving, "ci", "port=9000-9099");
    await deploy(client, onPort(9_001, "blog"));
    expect(await forbidden(deploy(ci, onPort(9_001)))).toContain("port 9001, which is also used outside the stack");
    await deploy(ci, onPort(9_002));
    await deploy(client, onPort(9_002, "blog"));
    await ci("POST /v1/services/{ref}/restart", X);
  });

  test("the refusal of a port that another stack publishes on all nodes recommends no grant, because none would help", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "port=9000-9099");
    await deploy(serving.client, stack({ ports: ["9001:80"] }, {}, "blog"));
    expect(await forbidden(deploy(serving.ci, stack({ ports: ["9001:80"] })))).toMatch(/\nchoose another port$/);
  });

  test("a wildcard host grant does not allow a name that another stack's wildcard route covers, but an already deployed route stays allowed", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    const routeAt = (host: string, name = "ci"): StackSpec => stack(route(host, { tls: "internal" }), {}, name);
    await grant(serving, "ci", "host=c*.wild.test", "host=*.ci.test");
    await deploy(client, routeAt("*.wild.test", "blog"));
    expect(await forbidden(deploy(ci, routeAt("ci.wild.test")))).toContain("also used outside the stack");
    await deploy(ci, routeAt("*.ci.test"));
    await deploy(client, routeAt("blog.ci.test", "blog"));
    await ci("POST /v1/services/{ref}/restart", X);
    await forbidden(deploy(ci, stack(route("*.ci.test", { tls: "internal", path: "/new" }))));
  });

  test("events shown to a stack-confined token hide the name of another stack's service that preempted a task, even after that service was removed", async () => {
    const { ci, backend } = await setUp();
    const subject = { kind: "stack", id: "ci", name: "ci" };
    const events = [{ type: "task.stopped", subject, message: "preempted by gone_vip.1 of priority 9" }];
    await backend.mutate(() => ({ changes: [], preconditions: [], events, audit: [], result: undefined }));
    expect(await Array.fromAsync(ci.events({ past: true }))).toMatchObject([{ message: "preempted by (hidden)" }]);
  });

  test("a command that would need a hidden name is not recommended to a confined token", async () => {
    const { ci, backend } = await setUp();
    const message = "Run `davit volume move ci_d n2`, or `davit volume move shop_data n1`. Then davit stops shop_web";
    const events = [{ type: "task.waiting", subject: { kind: "stack", id: "ci", name: "ci" }, message }];
    await backend.mutate(() => ({ changes: [], preconditions: [], events, audit: [], result: undefined }));
    expect(await Array.fromAsync(ci.events({ past: true }))).toMatchObject([
      {
        message:
          "Run `davit volume move ci_d n2`, or (a command for another stack: ask an admin). Then davit stops (hidden)",
      },
    ]);
  });

  test("the failure of a backup does not name another stack's volume in the same repository", async () => {
    const { ci, backend } = await setUp();
    await deploy(ci, WITH_DATA);
    const { id } = await ci("GET /v1/volumes/{ref}", { ref: "ci_data" });
    const failure = { atMs: 0, message: "/b no longer has the backups of shop_data" };
    const record = { id: asId<"volume">(id), repository: "/b", lastFailures: { backup: failure } };
    const changes = [{ op: "put", kind: "volumeBackup", record }] as const;
    await backend.mutate(() => ({ changes, preconditions: [], events: [], audit: [], result: undefined }));
    const text = JSON.stringify([await ci("GET /v1/volumes"), await ci("GET /v1/status")]);
    expect(text).toContain("no longer has the backups of (hidden)");
    expect(text).not.toContain("shop");
  });

  test("if a backup finds earlier backups that may be another stack's, a confined token is not advised to restore or replace them", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    const snapshots = [{ id: "1" } as Snapshot];
    const events = ["ci_d", "ci_a_d"].map((volume) => ({
      type: "volume.backup_failed",
      subject: { kind: "stack", id: "ci", name: "ci" },
      message: checkForeignBackups({ id: asId<"volume">(volume) }, { volume, repository: "/b" }, snapshots) ?? "",
    }));
    await backend.mutate(() => ({ changes: [], preconditions: [], events, audit: [], result: undefined }));
    const messages = async () =>
      (await Array.fromAsync(ci.events({ past: true, type: "volume.backup_failed" }))).map(({ message }) => message);
    expect(await messages()).toEqual([
      expect.stringContaining("`davit volume restore ci_d`. "),
      expect.stringMatching(/displace\. They may be another stack's.*the grant volume=ci_a_d$/),
    ]);
    await grant(serving, "ci", "volume=ci_a_d");
    expect((await messages())[1]).toContain("`davit volume restore ci_a_d`. ");
  });

  test("a confined token is told what to do when its deploy is refused because of a restored volume or a backup password without the stack's prefix", async () => {
    const serving = await setUp();
    const { ci, backend } = serving;
    await grant(serving, "ci", "backup=/b");
    const withPassword = stack(MOUNTS_D, backup({ repository: "/b", password: "key" }));
    expect(await forbidden(deploy(ci, withPassword))).toContain("which starts with ci_");
    const volume = { ...unclaimedVolume("ci_data", asId("restored"), 0), index: 1 };
    backend.model.state.volume.set(volume.id, volume);
    expect((await refusal(deploy(ci, WITH_DATA))).hint).toBe(
      "ask an admin to check whose data it has, and to deploy that stack once",
    );
  });

  test("an access log has no lines from before the service was created", async () => {
    const serving = await setUp();
    const { ci, backend, url, token } = serving;
    await grant(serving, "ci", "host=ci.test");
    await deploy(ci, stack(route("ci.test", { access_log: true })));
    const lineAt = (offsetMs: number, text: string) =>
      ({ stream: "stdout", at: new Date(backend.nowMs() + offsetMs).toISOString(), text }) as const;
    backend.accessLinesOf = () => [lineAt(-60_000, "GET /theirs"), lineAt(1_000, "GET /ours")];
    const headers = { authorization: `Bearer ${token}` };
    const text = await (await fetch(`${url}/v1/services/ci_x/access-log`, { headers })).text();
    expect(new Set(text.match(/GET \/\w+/g))).toEqual(new Set(["GET /ours"]));
  });

  test("when a node sends no access log, the note that a confined token sees omits the node's address", async () => {
    const serving = await setUp();
    const { ci, backend, url, token } = serving;
    await grant(serving, "ci", "host=ci.test");
    await deploy(ci, stack(route("ci.test", { access_log: true })));
    backend.accessLinesOf = (id) => {
      throw new DavitError(
        "ssh_failed",
        `cannot connect to davit@${backend.model.state.node.get(id)?.address.host}: no`,
      );
    };
    const headers = { authorization: `Bearer ${token}` };
    const text = await (await fetch(`${url}/v1/services/ci_x/access-log`, { headers })).text();
    expect(new Set(text.match(/davit@[^:]+/g))).toEqual(new Set(["davit@(hidden)"]));
  });

  test("a confined token cannot deploy a volume or network that belongs to another stack or to no stack", async () => {
    const { ci } = await setUp();
    const [{ stack: _stack, ...volume } = expect.fail("no volume")] = WITH_DATA.volumes;
    await forbidden(deploy(ci, { ...WITH_DATA, volumes: [volume] }));
    const foreign = { ...WITH_DATA, volumes: [{ ...volume, stack: "shop" }] };
    expect((await refusal(deploy(ci, foreign))).code).toBe("invalid_input");
  });

  test("an anti-affinity against a removed service does not hold back another stack's later service of that name", async () => {
    const { ci, client, backend } = await setUp();
    const avoids = {
      image: "web:v1",
      deploy: { mode: "global" },
      "x-davit": { anti_affinity: [{ service: "f_x", required: true }] },
    };
    await deploy(ci, stack({}, { services: { f_x: { image: "web:v1", deploy: { replicas: 0 } }, avoids } }));
    await ci("DELETE /v1/services/{ref}", { ref: "ci_f_x" });
    backend.run(10_000);
    await deploy(client, stack({}, {}, "ci_f"));
    backend.run(10_000);
    expect(await client("GET /v1/services/{ref}", { ref: "ci_f_x" })).toMatchObject({ stack: "ci_f", running: 1 });
  });

  test("a backup cannot name a secret that does not exist yet, because somebody else may create it", async () => {
    const serving = await setUp();
    const { ci } = serving;
    await grant(serving, "ci", "backup=/b");
    const spec = stack(MOUNTS_D, backup({ repository: "/b", password: "ci_later" }));
    expect(await forbidden(deploy(ci, spec))).toContain("davit secret create ci_later --stack ci");
    await ci("POST /v1/stacks/{name}/secrets", { name: "ci", body: { name: "ci_later", data: btoa("a password") } });
    await deploy(ci, spec);
  });

  test("a secret that was created for a stack stays the stack's while no service uses it", async () => {
    const { ci, client } = await setUp();
    const data = btoa("a password");
    await ci("POST /v1/stacks/{name}/secrets", { name: "ci", body: { name: "ci_key", data } });
    const sharing = await refusal(client("PUT /v1/secrets/{name}", { name: "ci_key", body: { data, replace: true } }));
    expect(sharing.hint).toContain("davit secret create --stack ci --replace ci_key");
    const other = stack({ secrets: ["key"] }, { secrets: { key: { name: "ci_key", external: true } } }, "other");
    const takeover = client("PUT /v1/stacks/{name}", {
      name: "other",
      body: { ...other, secrets: [{ name: "ci_key", data }] },
    });
    expect((await refusal(takeover)).message).toContain("belongs to stack ci");
    expect(await ci("GET /v1/secrets")).toMatchObject([{ name: "ci_key", stack: "ci" }]);
  });

  test("Docker Hub's host in front of another registry's image does not make it a public image", async () => {
    const { ci } = await setUp();
    for (const host of ["docker.io", "index.docker.io", "docker.io/docker.io"])
      for (const name of ["10.0.0.1/app:1", "davit.invalid/shop:v1", "localhost/app", "registry.lab/team/app"])
        expect(await forbidden(deploy(ci, stack({ image: `${host}/${name}` })))).toContain("cannot be an image of");
    for (const image of ["docker.io/library/nginx:1.27", "docker.io/my-team/app.v2", "docker.io/redis", "team/app:1.0"])
      await deploy(ci, stack({ image }));
  });

  test("a refusal repeats a node's address from the token's own file, so that an admin can run its command", async () => {
    const { ci, backend } = await setUp();
    const address = [...backend.model.state.node.values()][0]?.address.host;
    expect(await forbidden(deploy(ci, stack({ dns: [address] })))).toContain(`davit grant add ci dns=${address}`);
  });

  test("a stack-confined token cannot use an image that was pushed for another stack", async () => {
    const { ci, backend } = await setUp();
    const blob = { digest: `sha256:${"0".repeat(64)}`, sizeBytes: 1 };
    const [ours, theirs] = ["ci", "shop"].map((name) => {
      const reference = `davit.invalid/${name}:v1-${"0".repeat(32)}`;
      const image = { id: reference, name: `${name}:v1`, stack: name, reference, digest: blob.digest, pushedAtMs: 0 };
      backend.model.state.image.set(reference, { ...image, isTagged: true, config: blob, layers: [], platform: "" });
      return reference;
    });
    expect(await forbidden(deploy(ci, stack({ image: theirs })))).toContain("image=shop");
    expect(await forbidden(deploy(ci, stack({ image: `copy.${theirs}` })))).not.toContain("image=");
    await deploy(ci, stack({ image: ours }));
    expect(await forbidden(ci("POST /v1/services/{ref}/update", { ...X, body: { image: theirs ?? "" } }))).toContain(
      "shop",
    );
  });
});
