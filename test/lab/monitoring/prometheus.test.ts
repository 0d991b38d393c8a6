// Checks the metrics and the example alert rules with Prometheus's own promtool, which scripts/setup.mjs installs.
// These tests need no hosts.

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { populateCluster } from "#test/api/populate-cluster.ts";
import { serve } from "#test/api/serving.ts";

const EXAMPLES = join(import.meta.dirname, "../../../examples/prometheus");

function promtool(argv: readonly string[], input = ""): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr, error } = spawnSync("promtool", argv, { cwd: EXAMPLES, input, encoding: "utf8" });
  if (error !== undefined) throw error;
  return { status, output: `${stdout}${stderr}` };
}

test.each([
  ["check rules", "alerts.yaml"],
  ["test rules", "alerts.test.yaml"],
])("`promtool %s` accepts the example file %s", (command, file) => {
  const { status, output } = promtool([...command.split(" "), file]);
  expect(status, output).toBe(0);
});

test("promtool accepts the metrics of a cluster with problems, and they include each metric that the example rules use", async () => {
  const serving = await serve();
  await populateCluster(serving);
  const { backend, socketPath } = serving;
  backend.model.lose(backend.model.node("lost"));
  const metrics = await (await fetch("http://davit/v1/metrics", { unix: socketPath })).text();
  expect(metrics).toContain('kind="node_down"');
  expect(promtool(["check", "metrics"], metrics)).toEqual({ status: 0, output: "" });
  expect(promtool(["check", "metrics"], `${metrics}davit_broken{ 1\n`).status).not.toBe(0);
  const usedNames = readFileSync(join(EXAMPLES, "alerts.yaml"), "utf8").match(/\bdavit_\w+/g) ?? [];
  expect(usedNames.filter((name) => !metrics.includes(`# TYPE ${name} `))).toEqual([]);
});
