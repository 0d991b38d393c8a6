// Tests how the CLI shows nodes and hosts that are still joining.

import { expect, test } from "vitest";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

test("`node ls` lists hosts that are still joining, each with its current join steps, until they become nodes", async () => {
  const { client, backend } = await serve();
  const cli = new Harness({ client, nowMs: 42_000 });
  const steps = new Map([
    ["engine", "install Docker"],
    ["agent", "upload the agent"],
  ]);
  const hostAt = (host: string) => ({ address: { host, port: 22 }, name: undefined, startedAtMs: 30_000, steps });
  backend.hostsJoining = [hostAt("10.0.0.11"), { ...hostAt("10.0.0.12"), name: "store" }];
  expect(await cli.run("node", "ls")).toBe(0);
  expect(cli.stdout).toMatch(/^- +10\.0\.0\.11 +joining \(12 s\) .* engine: install Docker; agent: upload the agent$/m);
  expect(cli.stdout).toMatch(/^store +10\.0\.0\.12 +joining/m);
  cli.stdout = "";
  expect(await cli.run("node", "ls", "--json")).toBe(0);
  expect(JSON.parse(cli.stdout), "programs get nodes alone").toEqual([]);
  backend.model.node("n1");
  cli.stdout = "";
  expect(await cli.run("node", "ls")).toBe(0);
  expect(cli.stdout.match(/10\.0\.0\.11/g)).toHaveLength(1);
});

test("`node inspect` shows the agent key as an object, and with --json as the string that the API returns", async () => {
  const { client, backend } = await serve();
  const cli = new Harness({ client });
  const id = backend.model.node("n1");
  const node = backend.model.state.node.get(id) ?? expect.fail("there is no n1");
  const agentKey = '{"kty":"OKP","crv":"Ed25519"}';
  backend.model.state.node.set(id, { ...node, agentKey });
  expect(await cli.run("node", "inspect", "n1")).toBe(0);
  expect(JSON.parse(cli.stdout)).toMatchObject({ name: "n1", agentKey: { kty: "OKP", crv: "Ed25519" } });
  cli.stdout = "";
  expect(await cli.run("node", "inspect", "n1", "--json")).toBe(0);
  expect(JSON.parse(cli.stdout)).toMatchObject({ agentKey });
});
