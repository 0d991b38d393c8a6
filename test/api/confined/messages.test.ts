// Tests through the API what errors and warnings tell a confined token.

import { describe, expect, test } from "vitest";
import type { StackSpec } from "#contract/services/service-spec.ts";
import { DavitError } from "#core/base/errors.ts";
import { withAdminNotes } from "#core/confinement/hidden-texts.ts";
import { deploy, refusal, type Serving } from "../serving.ts";
import { backup, forbidden, grant, MOUNTS_D, route, setUp, stack, WITH_DATA } from "./set-up.ts";

describe("what errors and warnings tell a confined token", () => {
  const secret = (name: string): StackSpec => stack({ secrets: ["s"] }, { secrets: { s: { external: true, name } } });

  function listenOn22({ backend }: Serving): void {
    const { nodeStatus } = backend.model.state;
    const listeners = [{ protocol: "tcp", port: 22, process: "sshd (pid 74)" }] as const;
    for (const [id, status] of nodeStatus) nodeStatus.set(id, { ...status, listeners });
  }

  test("a request that lacks a permission is refused with the same message, whether or not the requested resource exists", async () => {
    const serving = await setUp();
    listenOn22(serving);
    await grant(serving, "ci", "host=ci.test");
    const cases: readonly (readonly [(name: string) => StackSpec, string, string])[] = [
      [(port) => stack({ ports: [`${port}:80`] }), "22", "23"],
      [(port) => stack({ ports: [`${port}:80`] }), "8000", "8888"],
      [(certificate) => stack(route("ci.test", { tls: { certificate } })), "mine", "mint"],
      [secret, "shared", "shares"],
      [(from) => stack({ "x-davit": { policy: [{ from, ports: [80] }] } }), "shop_web", "shop_wet"],
      [(name) => stack({ "x-davit": { affinity: [name] } }), "shop_web", "shop_wet"],
      [(name) => stack({ "x-davit": { with: name } }), "shop_seed", "shop_seen"],
    ];
    for (const [specOf, existing, absent] of cases) {
      const text = await forbidden(deploy(serving.ci, specOf(existing), { dryRun: true }));
      expect(text.replaceAll(existing, absent)).toBe(await forbidden(deploy(serving.ci, specOf(absent))));
      await forbidden(serving.ci("POST /v1/stacks/{name}/run-templates", { name: "ci", body: specOf(existing) }));
    }
  });

  test("the failure of a certificate quotes neither other stacks' routes nor the addresses of nodes", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "host=ci.example.com");
    await deploy(serving.ci, stack(route("ci.example.com")));
    const { certificate, node } = serving.backend.model.state;
    const address = [...node.values()][0]?.address.host;
    const lastError = `${address} refused the connection; on n1: ingress: route secret.example.com/ is left out`;
    certificate.set("ci.example.com", {
      id: "ci.example.com",
      index: 1,
      source: "acme",
      hosts: [],
      failures: 1,
      lastError,
      briefError: `${address} refused the connection; n1 reports a network problem`,
    });
    await grant(serving, "ci", "port=1");
    const text = JSON.stringify([await serving.ci("GET /v1/certificates"), await serving.ci("GET /v1/ingress")]);
    expect(text).toContain("(hidden) refused the connection; n1 reports a network problem");
    expect(text).not.toContain("secret.example.com");
  });

  test("the refusal of a bind mount says how the same folder is granted", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "bind=/srv/ci:ro");
    for (const mount of ["/srv/ci:/x", "/srv/ci/:/x:ro"])
      expect(await forbidden(deploy(serving.ci, stack({ volumes: [mount] })))).toContain(
        "mount it as /srv/ci:TARGET:ro",
      );
  });

  test("the refusal of a backup repository says how the same repository is granted", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "backup=n2:/srv/b");
    expect(await forbidden(deploy(serving.ci, stack(MOUNTS_D, backup({ repository: "n2:/srv/b/" }))))).toContain(
      "write the repository as n2:/srv/b, which is granted",
    );
  });

  test("a refusal does not blame the Compose file for a setting that only the deployed service has", async () => {
    const { ci, client } = await setUp();
    await deploy(client, stack({ dns: ["10.9.9.9"] }));
    for (const act of [
      () => deploy(ci, stack()),
      () => ci("POST /v1/stacks/{name}/run-templates", { name: "ci", body: stack() }),
    ])
      expect(await forbidden(act())).toMatch(/ci_x in its deployed version 1 [^]*remove the service/);
  });

  test("a problem's remedy says so if only an admin can run its command", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(ci, stack({ deploy: { placement: { constraints: ["node.labels.zone == moon"] } } }));
    backend.run(120_000);
    const remediesOf = async (caller: typeof ci) =>
      (await caller("GET /v1/status")).problems.map(({ remedy }) => remedy).join("\n");
    expect(await remediesOf(ci)).toMatch(/davit node label.*ask an admin/);
    expect(await remediesOf(client)).not.toContain("ask an admin");
  });

  test("a value that no grant could make valid is refused with its real fault, and without advice to ask for a grant", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "host=ci.test");
    await serving.client("PUT /v1/dashboard", { body: { host: "dash.test" } });
    const withRoute = (changes: object): StackSpec => {
      const spec = stack(route("ci.test"));
      const services = spec.services.map((one) => ({
        ...one,
        ingress: (one.ingress ?? []).map((old) => ({ ...old, ...changes })),
      }));
      return { ...spec, services };
    };
    for (const [spec, fault] of [
      [stack(MOUNTS_D, { volumes: { d: { name: "/srv" } } }), "has an invalid name"],
      [stack(MOUNTS_D, { volumes: { d: { name: "/srv", external: true } } }), "has an invalid name"],
      [withRoute({ host: "CI.test" }), "has an invalid route"],
      [withRoute({ host: "dash.test" }), "the dashboard's host name"],
      [withRoute({ users: [{ name: "ann", hash: "$1$" }] }), "password hash is not valid"],
    ] as const) {
      const text = await forbidden(deploy(serving.ci, spec));
      expect(text).toContain(fault);
      expect(text).not.toContain("davit grant add");
    }
  });

  test("a stack that has the grant for another stack's volume, but declares it as its own, is told to write external", async () => {
    const serving = await setUp();
    const spec = stack({ volumes: ["d:/d"] }, { volumes: { d: { name: "shop_data" } } });
    expect(await forbidden(deploy(serving.ci, spec))).not.toContain("external");
    await grant(serving, "ci", "volume=shop_data");
    expect(await forbidden(deploy(serving.ci, spec))).toContain(
      "write 'external: true' to use that volume in a Compose file",
    );
  });

  test("a hint names the simple way out of a mistyped service or a needless backup password", async () => {
    const serving = await setUp();
    await grant(serving, "ci", "backup=/b");
    for (const typo of ["dbb", "main_dbb"])
      expect(await forbidden(deploy(serving.ci, stack({ "x-davit": { affinity: [typo] } })))).toContain(
        "name a service of this Compose file",
      );
    const spec = stack(MOUNTS_D, backup({ repository: "/b", password: "volume_backup_password" }));
    expect(await forbidden(deploy(serving.ci, spec))).toMatch(/leave out that setting: the password is the default$/);
  });

  test("a confined token's own input appears unmasked in deploy plans and events, even if it matches a name in another stack", async () => {
    const { ci } = await setUp();
    await deploy(ci, stack());
    const { steps } = await deploy(ci, stack({ working_dir: "/srv/shop_data" }));
    expect(JSON.stringify(steps)).toContain("/srv/shop_data");
    const events = JSON.stringify(await Array.fromAsync(ci.events({ past: true })));
    expect(events).toContain("/srv/shop_data");
    expect(events).not.toContain("foreignNames");
  });

  test("when a granted port is already in use on a node, the error for a confined token does not name the program that uses the port", async () => {
    const serving = await setUp();
    listenOn22(serving);
    await grant(serving, "ci", "port=22");
    const spec = stack({ ports: ["22:22"] });
    expect((await refusal(deploy(serving.ci, spec))).message).toMatch(/22\/tcp is in use on n\d$/);
    expect((await refusal(deploy(serving.client, spec))).message).toContain("sshd");
  });

  test("a did-you-mean suggestion for a stack-confined token reveals neither a node's address nor an object outside the stack", async () => {
    const serving = await setUp();
    const { ci, client } = serving;
    const spec = stack({ deploy: { placement: { constraints: ["node.ip == 10.0.0.99"] } } });
    expect((await deploy(client, spec, { dryRun: true })).warnings.join()).toContain("did you mean 10.0.0.");
    expect((await deploy(ci, spec)).warnings).toEqual(["ci_x: no node meets 'node.ip == 10.0.0.99'"]);
    await grant(serving, "ci", "secret=shares", "host=ci.test", "certificate=mint");
    for (const typo of [secret("shares"), stack(route("ci.test", { tls: { certificate: "mint" } }))]) {
      expect((await refusal(deploy(client, typo))).message).toContain("did you mean");
      expect((await refusal(deploy(ci, typo))).message).not.toContain("did you mean");
    }
  });

  test("an error from a node does not reveal the node's address to a stack-confined token", async () => {
    const { ci, backend } = await setUp();
    await deploy(ci, WITH_DATA);
    backend.run(10_000);
    const [host] = [...backend.model.state.node.values()].map(({ address }) => address.host);
    backend.readVolume = () => {
      throw new DavitError("unavailable", `cannot connect to ${host}:22`);
    };
    const { message } = await refusal(Array.fromAsync(ci.exportVolume("ci_data", {})));
    expect(message).toContain("cannot connect to (hidden):22");
    expect(JSON.stringify(await Array.fromAsync(ci.events({ past: true })))).not.toContain(host);
  });

  test("an event about a move does not name another stack's volume that moved too, even after that volume is gone", async () => {
    const { ci, client, backend } = await setUp();
    await deploy(ci, WITH_DATA);
    const volumes = { theirs: { name: "ci_data", external: true }, own: {} };
    await deploy(client, stack({ volumes: ["theirs:/a", "own:/b"] }, { volumes }, "blog"));
    backend.model.node("spare");
    backend.run(10_000);
    await client("POST /v1/volumes/{ref}/move", { ref: "ci_data", body: {} });
    for (const { id, name } of backend.model.state.volume.values())
      if (name === "blog_own") backend.model.state.volume.delete(id);
    await client("PATCH /v1/grants/{name}", { name: "ci", body: { add: ["port=81"] } });
    const events = JSON.stringify(await Array.fromAsync(ci.events({ past: true })));
    expect(events).toMatch(/\(hidden\)[^"]*: the data is copied/);
    expect(events).not.toContain("blog_own");
  });

  test("when a network is kept because another stack uses it, a stack-confined token does not see that stack's name, even after the stack was removed", async () => {
    const { ci, client } = await setUp();
    await deploy(ci, stack({ networks: ["n"] }, { networks: { n: {} } }));
    await deploy(client, stack({ networks: ["n"] }, { networks: { n: { name: "ci_n", external: true } } }, "blog"));
    const { steps } = await deploy(ci, stack());
    await client("DELETE /v1/stacks/{name}", { name: "blog" });
    for (const texts of [steps, await Array.fromAsync(ci.events({ past: true }))]) {
      expect(JSON.stringify(texts)).toContain("because it is used by (hidden)");
      expect(JSON.stringify(texts)).not.toContain("blog");
    }
  });

  test("when a name is taken outside a confined token's stack, the error advises choosing another name instead of asking for a grant", async () => {
    const { ci, client } = await setUp();
    const spec = stack({ volumes: ["a_d:/d"] }, { volumes: { a_d: {} } });
    await deploy(client, stack({ volumes: ["d:/d"] }, { volumes: { d: {} } }, "ci_a"));
    expect(await refusal(deploy(ci, spec))).toMatchObject({
      hint: "give the volume another name",
      details: [{ where: "volumes.ci_a_d", message: "has a name that is taken outside the stack" }],
    });
    const withSecret = { ...secret("shared"), secrets: [{ name: "shared", data: btoa("y") }] };
    expect((await refusal(deploy(ci, withSecret))).hint).toBe("give the secret another name");
    expect(await forbidden(deploy(ci, stack(route("shop.example.com"))))).toContain("choose another host name");
  });

  test("the hint for an image ID asks for a name, and a hint for several settings gives the general advice last", async () => {
    const { ci } = await setUp();
    const image = "bc6ffc6346e1";
    expect((await refusal(deploy(ci, stack({ image })))).hint).toBe("write the image's name and tag");
    expect((await refusal(deploy(ci, stack({ image, ports: ["8888:80"] })))).hint).toContain(
      "write the image's name and tag, and deploy without the other settings, or ask an admin",
    );
  });

  test("error hints tell the user of a stack-confined token to ask an admin, instead of suggesting a command that would be refused", async () => {
    const { ci } = await setUp();
    await deploy(ci, WITH_DATA);
    for (const act of [
      () => ci("PATCH /v1/nodes/{ref}", { ref: "n1", body: { name: "first" } }),
      () => ci("POST /v1/volumes/{ref}/restore", { ref: "ci_data", body: { from: { repository: "/b" } } }),
    ])
      expect(await refusal(act())).toMatchObject({
        message: expect.stringContaining("confined"),
        hint: expect.stringMatching(/ask an admin$/),
      });
    expect((await refusal(deploy(ci, secret("ci_none")))).hint).toBe(
      "create it: `davit secret create --stack ci ci_none FILE`",
    );
  });

  test("the hint for an admin's refused deploy says when a confined token controls the secret, instead of advising the admin to use that secret", async () => {
    const { ci, client } = await setUp();
    const secrets = [{ name: "ci_a_key", data: btoa("x") }];
    await deploy(ci, { ...secret("ci_a_key"), secrets });
    const other = stack({ secrets: ["s"] }, { secrets: { s: { external: true, name: "ci_a_key" } } }, "ci_a");
    expect((await refusal(deploy(client, { ...other, secrets }))).hint).toContain("A confined token");
  });
});

test("a hint with two alternatives says which of them needs an admin", () => {
  const hint = "stop it first: davit service scale ci_x=0, or davit node drain n2";
  expect(withAdminNotes({ hint }).hint).toBe(`${hint} (ask an admin: a confined token cannot use davit node drain)`);
  const remedy = "Run davit node activate n3, or move the data with davit volume move ci_d.";
  expect(withAdminNotes({ remedy }).remedy).toMatch(/cannot use davit node activate\)$/);
});
