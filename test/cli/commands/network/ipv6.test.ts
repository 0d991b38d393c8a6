// Tests the `davit ipv6` commands, from the command line to the routes that nodes get.

import { expect, test } from "vitest";
import { buildMeshSection } from "#core/routes/cluster-routes.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

test("a cluster of an earlier release has IPv6 off until an admin turns it on, and the nodes' routes follow", async () => {
  const { backend, client, clientOf } = await serve();
  const davit = async (verb: string, as = client): Promise<string> => {
    const cli = new Harness({ client: as });
    await cli.run("ipv6", verb);
    return cli.stdout + cli.stderr;
  };
  const inRoutes = (): boolean | undefined => buildMeshSection(backend.world().state)?.ipv6;
  expect(await davit("enable", await clientOf("deployer"))).toContain("permission denied");
  expect([await davit("status"), inRoutes()]).toEqual([expect.stringContaining("IPv6 is off"), undefined]);
  expect([await davit("enable"), inRoutes()]).toEqual([expect.stringContaining("IPv6 is on"), true]);
  expect([await davit("disable"), inRoutes()]).toEqual([expect.stringContaining("IPv6 is off"), undefined]);
});

test("`davit ipv6 enable` names the nodes whose agents are too old for IPv6", async () => {
  const { backend, client } = await serve();
  backend.model.node("new");
  backend.model.useOldAgent(backend.model.node("old"));
  const cli = new Harness({ client });
  await cli.run("ipv6", "enable");
  expect(cli.stderr).toContain("the agent on old is too old for IPv6: run davit upgrade");
});

test("`davit ipv6 disable` names the nodes that may have only IPv6", async () => {
  const { backend, client } = await serve();
  for (const name of ["four", "six"]) backend.model.node(name);
  await client("PATCH /v1/nodes/{ref}", { ref: "six", body: { address: { host: "2001:db8::6", port: 22 } } });
  const cli = new Harness({ client });
  await cli.run("ipv6", "disable");
  expect(cli.stderr).toMatch(/now serve no clients.*: six\n/);
});
