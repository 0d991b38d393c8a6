// Tests the effects and the output of the CLI commands that change nodes, registries, tokens and stacks.

import { describe, expect, test } from "vitest";
import { nodeViews } from "#api/views/nodes/node-views.ts";
import { renderNodes } from "#cli/commands/nodes/commands.ts";
import { deploy, serve, until } from "#test/api/serving.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { UNTIL_DONE } from "#test/fakes/world-model.ts";
import { Harness } from "../harness.ts";
import { folderWith, shop } from "./running-shop.ts";

const COMPOSE = `name: shop
services:
  web:
    image: web:v1
    deploy: {replicas: 2}
`;

describe("commands that change the cluster", () => {
  test("node commands change the labels, availability, name and address of a node", async () => {
    const { client, cli } = await shop();
    expect(await cli.run("node", "label", "n1", "disk=ssd", "zone=a")).toBe(0);
    expect(await cli.run("node", "label", "n1", "zone-")).toBe(0);
    expect(cli.stdout).toContain("n1: disk=ssd\n");
    expect(await cli.run("node", "pause", "n1")).toBe(0);
    expect((await client("GET /v1/nodes/{ref}", { ref: "n1" })).availability).toBe("pause");
    expect(await cli.run("node", "activate", "n1")).toBe(0);
    expect(await cli.run("node", "update", "n1", "--name", "first", "--address", "10.0.0.99:2222")).toBe(0);
    expect(cli.stderr).toContain("davit has not tried this address yet");
    const first = await client("GET /v1/nodes/{ref}", { ref: "first" });
    expect([first.address, first.availability]).toEqual(["10.0.0.99:2222", "active"]);
    expect(await cli.run("node", "update", "first")).toBe(2);
    expect(cli.stderr).toContain(
      "nothing to change: give --address, --host-key, --endpoint, --name, --role, --generic, --gateway, --site, --lease or --bandwidth",
    );
  });

  test("`node drain` waits until the node is empty", async () => {
    const { backend, cli } = await shop({ passes: () => false });
    backend.model.node("n2");
    backend.model.state.volume.clear();
    const done = cli.run("node", "drain", "n1");
    await until(() => cli.stderr.includes("n1: 3 tasks left"));
    backend.run(60_000);
    cli.elapse(300);
    expect(await done).toBe(0);
    expect(cli.stdout).toBe("n1 is empty\n");
  });

  test("when `node drain` times out it lists the remaining tasks, and after Ctrl-C the drain continues in the background", async () => {
    const { cli } = await shop();
    expect(await cli.run("node", "drain", "n1", "--timeout", "5s", "--yes")).toBe(5);
    expect(cli.stderr).toMatch(/drain n1: 3 tasks left: shop_\w+\.1/);
    expect(cli.stderr).toMatch(/davit node activate n1 ends it.*--deadline/);
    const done = cli.run("node", "drain", "n1");
    await until(() => cli.canInterrupt);
    cli.interrupt();
    expect(await done).toBe(130);
    expect(cli.stderr).toContain("the drain continues in the background");
  });

  test("`node rm` does not wait for a task that has completed", async () => {
    const { backend, client } = await serve();
    backend.model.node("n1");
    await deploy(client, stackOf("shop", [serviceOf("shop", "seed", { template: { restart: UNTIL_DONE } })]));
    backend.run(20_000);
    for (const { id } of backend.model.state.task.values())
      backend.model.status(id, { state: "complete", exhausted: true });
    backend.run(1_000);
    expect(await new Harness({ client }).run("node", "rm", "n1")).toBe(0);
  });

  test("`node ls` shows a removal that waits for tasks, and activating the node cancels it", async () => {
    const { backend, cli } = await shop();
    const node = backend.model.state.node.get("n1") ?? expect.fail("no node");
    let table = "";
    const listAndActivate = (): void => {
      table = renderNodes(nodeViews({ backend }), { version: "", protocol: 1 }, 0);
      backend.model.state.node.set("n1", node);
    };
    const options = { force: false, volumes: false };
    await expect(backend.removeNode(node.id, options, listAndActivate, new AbortController().signal)).rejects.toThrow(
      "n1 was not removed",
    );
    expect(table).toMatch(/drain.*being removed/);
    await cli.run("node", "ls");
    expect(cli.stdout).toMatch(/^n1 (?!.*being removed)/m);
  });

  test("`node rm` removes the node and prints each step", async () => {
    const { client, backend, cli } = await shop();
    backend.model.node("n2");
    expect(await cli.run("node", "rm", "n2")).toBe(0);
    expect(cli.stderr).toMatch(
      /tasks to other nodes …\nn2: no task is left on the node\nn2: .* …\nn2: stopped the agent/,
    );
    expect((await client("GET /v1/nodes")).map((node) => node.name)).toEqual(["n1"]);
  });

  test("`registry login` prompts for the password or reads it from standard input, and never prints it", async () => {
    const { client, backend } = await serve();
    backend.model.node("n1");
    const asking = new Harness({ client, answers: ["me", "secret"] });
    expect(await asking.run("registry", "login", "registry.test:5000")).toBe(0);
    expect(asking.screen).toBe("nodes now log in to registry.test:5000 as me\n");
    const piped = new Harness({ client, stdin: "secret\n" });
    expect(await piped.run("registry", "login", "other.test", "-u", "me", "--password-stdin")).toBe(0);
    const silent = new Harness({ client });
    expect(await silent.run("registry", "login", "third.test", "-u", "me")).toBe(2);
    expect(silent.stderr).toContain("no password was given");
    expect(await piped.run("registry", "logout", "other.test")).toBe(0);
    expect((await client("GET /v1/registries")).map((registry) => registry.host)).toEqual(["registry.test:5000"]);
  });

  test("`token create` prints only the token on standard output, and `token ls` shows a revoked token as revoked", async () => {
    const { client } = await serve();
    const cli = new Harness({ client });
    expect(await cli.run("token", "create", "ci", "--role", "deployer", "--stack", "shop", "--expires", "12h")).toBe(0);
    expect(cli.stdout).toMatch(/^[\w-]+\.[\w-]+\.[\w-]+\n$/);
    expect(cli.stderr).toContain("created token ci (deployer of shop), valid until ");
    cli.stdout = "";
    expect(await cli.run("token", "revoke", "ci")).toBe(0);
    expect(await cli.run("token", "ls")).toBe(0);
    expect(cli.stdout).toMatch(/ci +deployer of shop +revoked /);
  });

  test("deploy --dry-run prints the plan and changes nothing", async () => {
    const { backend, client } = await serve();
    const cli = new Harness({ client, cwd: folderWith(COMPOSE) });
    expect(await cli.run("deploy", "--dry-run")).toBe(0);
    expect(cli.stdout).toMatch(/^shop: \d changes? \(dry run: nothing was done\)\n {2}\+ /);
    expect(cli.stdout).toContain("  + service shop_web");
    expect(backend.revision()).toBe(0);
  });

  test("deploy --detach creates the services and returns without waiting", async () => {
    const { client } = await serve();
    const cli = new Harness({ client, cwd: folderWith(COMPOSE) });
    expect(await cli.run("deploy", "--detach", "--json")).toBe(0);
    expect(JSON.parse(cli.stdout)).toMatchObject({ stack: "shop", dryRun: false });
    expect((await client("GET /v1/services")).map((service) => service.name)).toEqual(["shop_web"]);
  });

  test("`stack config` prints the merged Compose file without a coordinator", async () => {
    const cli = new Harness({ cwd: folderWith(COMPOSE) });
    expect(await cli.run("stack", "config")).toBe(0);
    expect(cli.stdout).toContain("image: web:v1");
    cli.stdout = "";
    expect(await cli.run("stack", "config", "--json", "--name", "other")).toBe(0);
    expect(JSON.parse(cli.stdout)).toMatchObject({ stack: { name: "other" }, problems: [], warnings: [] });
  });
});
