// Tests when the DNS controller writes the resolv.conf files of tasks. It uses the real file system. This machine does
// not have the bridge's address, so no DNS server starts.

import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { DnsController } from "#workers/agent/network/dns/dns-controller.ts";
import { NODE, taskAssignmentOf, taskId } from "../../agent-world.ts";
import { meshNode, meshOf } from "../network-fixtures.ts";

function setUp() {
  const clock = new FakeClock();
  const directory = mkdtempSync(join(tmpdir(), "names-"));
  const run = () => Promise.resolve({ exitCode: 0, stdout: "", stderr: "" });
  const controller = new DnsController({ run, clock, log: silentLog, directory, hostResolvConf: "/dev/null" });
  const node = { ...NODE, nodeId: meshNode(1).nodeId, subnet: "198.51.100.0/24" };
  const apply = (tasks: readonly number[], nodeCount = 1): Promise<void> =>
    controller.apply({ node, mesh: meshOf(nodeCount), services: [], tasks: tasks.map((id) => taskAssignmentOf(id)) });
  return { clock, directory, apply };
}

test("a change of the tasks or the nodes reaches the resolv.conf files at once", async () => {
  const { directory, apply } = setUp();
  await apply([1]);
  await apply([2]);
  expect(readdirSync(directory)).toEqual([taskId(2)]);
  await apply([2], 2);
  expect(readFileSync(join(directory, taskId(2)), "utf8")).toContain("nameserver 10.210.2.1");
});

test("unchanged resolv.conf files are checked again only after 25 seconds, and a deleted one is then restored", async () => {
  const { clock, directory, apply } = setUp();
  await apply([1]);
  rmSync(join(directory, taskId(1)));
  await apply([1]);
  expect(readdirSync(directory)).toEqual([]);
  await clock.advance(25_000);
  await apply([1]);
  expect(readdirSync(directory)).toEqual([taskId(1)]);
});
