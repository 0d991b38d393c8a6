// Tests the commands that set gateways and the settings of edge nodes.

import * as fc from "fast-check";
import { expect, test } from "vitest";
import { chooseName } from "#cli/operations/nodes/add-edge.ts";
import { formatBandwidth, parseBandwidth } from "#core/base/bandwidth.ts";
import { asId } from "#core/base/ids.ts";
import { serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

async function cluster() {
  const { client, backend } = await serve();
  const { model } = backend;
  for (const name of ["n1", "n2"]) model.node(name);
  const run = async (command: string) => {
    const cli = new Harness({ client });
    const exitCode = await cli.run(...command.split(" "));
    return { exitCode, text: cli.stdout + cli.stderr };
  };
  await run("node update n1 --gateway one.example.com");
  for (const name of ["pi1", "pi2"]) model.edgeNode(name, "shop");
  const reach = (name: string, host: string) => {
    const status = model.state.nodeStatus.get(name) ?? expect.fail("no status");
    const serial = model.state.node.get("n2")?.gatewaySerial ?? 0;
    const reachedGateways = [{ nodeId: asId<"node">("n2"), endpoint: { host, port: 51_820, serial } }];
    model.state.nodeStatus.set(name, { ...status, reachedGateways });
  };
  return { model, run, reach };
}

test("a gateway can go only when each edge node has reached another one at its current address", async () => {
  const { model, run, reach } = await cluster();
  expect((await run("node update n1 --gateway none")).text).toMatch(
    /pi1, pi2 reached no other[^]*add a second gateway/,
  );
  await run("node update n2 --gateway two.example.com");
  reach("pi1", "two.example.com");
  reach("pi2", "old.example.com");
  expect((await run("node update n1 --gateway new.example.com")).text).toContain("n1: pi2 reached no other gateway");
  expect(model.state.node.get("n1")?.gateway).toEqual({ host: "one.example.com" });
  reach("pi2", "two.example.com");
  expect((await run("site ls")).text).toMatch(/^shop +2 of 2 +60 s +unlimited +n2 +pi1, pi2$/m);
  model.lose(asId("n2"));
  // A change empties the API's cache.
  await run("node label n2 a=b");
  expect((await run("site ls")).text).toMatch(/^shop .* n2 \(lost\) /m);
  expect((await run("node update n1 --gateway none")).text).toContain("no other gateway is up");
  model.reconnect(asId("n2"));
  expect((await run("node update n1 --gateway none")).text).toContain("n1 is not a gateway");
});

test("--force changes the only gateway, and other updates keep it", async () => {
  const { model, run } = await cluster();
  expect((await run("node update n1 --gateway new.example.com:4500 --force")).exitCode).toBe(0);
  await run("node label n1 a=b");
  expect(model.state.node.get("n1")?.gateway).toEqual({ host: "new.example.com", port: 4500 });
});

test("`site update` changes each node of the site, and `node update` only one", async () => {
  const { model, run } = await cluster();
  await run("site update shop --lease 5m --bandwidth 2mbit");
  await run("node update pi2 --bandwidth none --site lab");
  expect(model.state.node.get("pi1")?.edge).toMatchObject({ site: "shop", leaseMs: 300_000, bitsPerSecond: 2e6 });
  expect(model.state.node.get("pi2")?.edge).toEqual({ site: "lab", leaseMs: 300_000, meshKey: "key of pi2" });
  await run("node update pi2 --lease 30s");
  expect(model.state.node.get("pi2")?.edge).toMatchObject({ leaseMs: 30_000, formerLeaseMs: 300_000 });
});

test.each([
  ["node update pi1 --gateway x.example.com", "it is an edge node"],
  ["node update n2 --gateway a_b", "is not an IP address or a name"],
  ["node update n2 --lease 5m", "only edge nodes have"],
  ["node update n2 --force", "only together with --gateway"],
  ["node update pi1 --lease 5s", "from 15s to 1h"],
  ["node update pi1 --lease 2h", "from 15s to 1h"],
  ["node update pi1 --bandwidth 2MB", "in bits per second"],
  ["node update pi1 --bandwidth 1kbit", "at least 32kbit"],
  ["node update pi1 --site main", "not edge nodes"],
  ["node update pi1 --site Shop", "is not a site name"],
  ["node add --site shop root@192.0.2.1", "only with --edge"],
  ["node add --edge root@192.0.2.1 root@192.0.2.2", "--edge is for one host"],
  ["node add --edge --endpoint vps root@192.0.2.1", "cannot be combined with --edge"],
  ["site update shp --lease 5m", "no edge node is in a site named shp"],
  ["site update shop", "nothing to change"],
])("`%s` is refused", async (command, expected) => {
  const { exitCode, text } = await (await cluster()).run(command);
  expect([exitCode === 0, text]).toEqual([false, expect.stringContaining(expected)]);
});

test("a gateway needs a new agent and WireGuard", async () => {
  const { model, run } = await cluster();
  model.useOldAgent(asId("n2"), 7);
  expect((await run("node update n2 --gateway two.example.com")).text).toContain("its agent is too old");
  for (const [id, record] of model.state.cluster) model.state.cluster.set(id, { ...record, encryption: "off" });
  expect((await run("node update n2 --gateway two.example.com")).text).toContain("--encryption off");
});

test("each bandwidth in whole kbit is parsed as it is printed, up to 1gbit", async () => {
  const kilobits = fc.integer({ min: 1, max: 1_000_000 });
  await fc.assert(
    fc.property(kilobits, (count) => {
      expect(parseBandwidth(formatBandwidth(count * 1_000))).toBe(count * 1_000);
    }),
    { seed: 1 },
  );
});

test("`davit status` gives advice for an edge node that is offline, and does not mention SSH", async () => {
  const { model, run } = await cluster();
  model.lose(asId("pi1"));
  const { text } = await run("status");
  expect(text).toContain("the link of the site shop");
  expect(text).not.toContain("answers SSH");
});

test("node check leaves out edge nodes that are offline, unless they are named", async () => {
  const { model, run } = await cluster();
  for (const name of ["pi1", "pi2"]) model.lose(asId(name));
  const { text } = await run("node check n1");
  expect(text).toContain("pi1 is not checked: it is an edge node that is offline");
  expect(text).not.toContain("n1 to pi1");
  const { text: pairText } = await run("node check n1 pi1");
  expect(pairText).toContain("n1 to pi1");
  expect(pairText).not.toContain("pi2");
});

test("a gateway that gets its former address again counts only when the edge nodes have reached it anew", async () => {
  const { run, reach } = await cluster();
  await run("node update n2 --gateway n2.example.com");
  for (const name of ["pi1", "pi2"]) reach(name, "n2.example.com");
  for (const address of ["none", "n2.example.com"]) await run(`node update n2 --gateway ${address} --force`);
  expect((await run("node update n1 --gateway none")).text).toContain("pi1, pi2 reached no other gateway yet");
  for (const name of ["pi1", "pi2"]) reach(name, "n2.example.com");
  expect((await run("node update n1 --gateway none")).exitCode).toBe(0);
});

test("the address of the only gateway can be corrected while no edge node has ever connected", async () => {
  const { model, run } = await cluster();
  for (const name of ["pi1", "pi2"]) model.state.nodeStatus.delete(name);
  expect((await run("node update n1 --gateway new.example.com")).exitCode).toBe(0);
});

test("an edge node that is offline can be removed only with --force, which leaves its host alone", async () => {
  const { model, run } = await cluster();
  model.lose(asId("pi1"));
  expect((await run("node rm pi1 --yes")).text).toContain("it is offline, and nothing was changed");
  expect((await run("node rm pi1 --yes --force --volumes")).text).toContain("cannot delete the volumes of pi1");
  expect(model.state.node.get("pi1")?.availability).toBe("active");
  expect((await run("node rm pi1 --yes --force")).text).toContain("run /usr/local/lib/davit/remove there");
  expect([model.state.node.has("pi1"), model.state.removedNode.has("pi1")]).toEqual([false, false]);
});

test("`node update` describes only the settings that it was given", async () => {
  const { run } = await cluster();
  expect((await run("node update n2 --gateway two.example.com")).text).toMatch(/^n2 is a gateway at [^\n]*\n$/);
  expect((await run("node update pi1 --endpoint 192.168.1.9")).text).toBe(
    "the other nodes of its site reach pi1 at 192.168.1.9:51820\n",
  );
});

test("an edge node keeps its SSH port when it gets a new address", async () => {
  const { run } = await cluster();
  await run("node update pi1 --address [fd00::8]:2222");
  expect((await run("node update pi1 --address fd00::9")).text).toMatch(
    /^pi1 is at \[fd00::9\]:2222\nonly the other nodes of its site use/,
  );
});

test("`node ls` lists an invitation until it is revoked", async () => {
  const { run } = await cluster();
  await run("node invite pi3 --site shop");
  expect((await run("node ls")).text).toContain("pi3 is invited to site shop for another");
  expect((await run("node invite pi3 --revoke")).text).toBe("the token for pi3 no longer works\n");
  expect((await run("node ls")).text).not.toContain("pi3");
  expect((await run("node invite pi3 --revoke")).exitCode).toBe(3);
  expect((await run("node invite pi3 --revoke --site shop")).text).toContain("cannot be combined");
});

test("a device gets its host name, unless it is a node already or another node has that name", async () => {
  const device = (nodeFile: string) => ({
    target: "pi@device",
    exec: async ([program]: readonly string[]) => ({
      exitCode: 0,
      stdout: program === "cat" ? nodeFile : "Pi_4\n",
      stderr: "",
    }),
  });
  const nodes = [
    { id: "a", name: "pi-4" },
    { id: "b", name: "till" },
  ];
  expect(await chooseName(device(""), [])).toBe("pi-4");
  expect(await chooseName(device('{"clusterId":"c","nodeId":"b"}'), nodes)).toBe("till");
  await expect(chooseName(device(""), nodes)).rejects.toThrow("another node has its host name");
});

test("inviting a node to another site warns that it will move", async () => {
  const { run } = await cluster();
  expect((await run("node invite pi1 --site shop")).text).not.toContain("warning");
  expect((await run("node invite pi1 --site lab")).text).toContain("pi1 is in site shop, and moves to lab");
});

test("the removal of an edge node says what to do if its link is down", async () => {
  const { run } = await cluster();
  expect((await run("node rm pi1 --yes")).text).toContain("if its link is down, this fails after 2 minutes");
});

test("`davit status` warns while a connected edge node misses a gateway that is ready", async () => {
  const { model, run, reach } = await cluster();
  const statusText = async (): Promise<string> => {
    // A change empties the API's cache.
    await run(`node label n2 at=${model.nowMs++}`);
    return (await run("status")).text.replaceAll(/\s+/g, " ");
  };
  await run("node update n2 --gateway two.example.com");
  expect(await statusText()).not.toContain("gateway");
  reach("pi1", "two.example.com");
  expect(await statusText()).toMatch(
    /pi1 does not reach every gateway.*no answer from n1 at one.example.com:51820.*Allow UDP .* site shop/,
  );
  model.presence.set(asId("n1"), "silent");
  expect(await statusText()).not.toContain("every gateway");
});

test("the refusal to change the only gateway says when --force is safe, and that to remove it does not", async () => {
  const { run } = await cluster();
  expect((await run("node update n1 --gateway new.example.com")).text).toContain("If the old address keeps working");
  expect((await run("node update n1 --gateway none")).text).not.toContain("old address");
});
