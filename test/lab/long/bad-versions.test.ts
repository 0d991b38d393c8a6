// Tests what davit says about a deployment that does not work.

import { afterAll, beforeAll, expect, test } from "vitest";
import { type Cluster, startCluster } from "../cluster.ts";
import { testLab } from "../lab.ts";
import { LabStack } from "../stack.ts";

const lab = testLab();
let cluster: Cluster;

beforeAll(async () => {
  cluster = await startCluster({ lab, nodes: 2 });
});
afterAll(() => cluster.down());

test("after an automatic rollback, the deployment shows the start of the error once, and its hints work", async () => {
  const stack = new LabStack(cluster, "shop");
  const deploy = { update_config: { order: "start-first", failure_action: "rollback" } };
  const web = { image: stack.image("v1"), ports: ["8094:8080"], deploy };
  expect(await stack.deploy({ web, api: { image: web.image } }, ["--wait-monitor"])).toMatchObject({ exitCode: 0 });
  const command = ["sh", "-c", "echo Error: no database; for i in $$(seq 90); do echo '  at frame'; done; exit 1"];
  const { exitCode, stderr } = await stack.deploy({ web: { ...web, command }, api: { image: stack.image("v2") } });
  expect([exitCode, stderr.match(/Error: no database/g)?.length], stderr).toEqual([6, 1]);
  expect(stderr).toContain("shop_api stays on the new version");
  const [, logs = "", rollback = ""] = /hint: see davit (.*?) and .*, or run davit (.*)/.exec(stderr) ?? [];
  expect(await cluster.coordinator.must(logs.split(" "))).toContain("Error: no database");
  expect(await cluster.coordinator.must(rollback.split(" "))).toContain("shop_api");
  const hanging = {
    command: ["sh", "-c", "echo still connecting; sleep 600"],
    stop_grace_period: "1s",
    "x-davit": { update: { progress_deadline: "20s" } },
  };
  expect(await stack.deploy({ web: { ...web, ...hanging } })).toMatchObject({
    exitCode: 6,
    stderr: expect.stringMatching(/last output.*\n +still connecting/),
  });
  await stack.remove();
});
