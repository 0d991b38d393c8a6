// Tests which commands wait for the monitor time of an update, and what they print meanwhile.

import { expect, test } from "vitest";
import { until } from "#test/api/serving.ts";
import { localProject } from "../../local-project.ts";

/** Returns a project whose second version serves, and has just begun its monitor time. */
async function monitoredUpdate(flags: readonly string[] = [], strategy = "") {
  const project = await localProject(
    `web: {image: "web:\${TAG:-1}", deploy: {update_config: {monitor: 1m}}, x-davit: {ingress: [{host: shop.test, port: 80}], ${strategy}}}`,
  );
  await project.davit("deploy -d");
  project.backend.run(60_000);
  const cli = project.harness({ env: { TAG: "2" } });
  const done = cli.run("deploy", ...flags);
  await until(() => cli.hasProgress);
  project.backend.run(10_000);
  return { ...project, cli, done };
}

test("a deployment prints its addresses when it serves, and succeeds only after the monitor time", async () => {
  const { backend, cli, done } = await monitoredUpdate();
  await until(() => cli.stderr.includes("watching shop_web for an early crash"));
  expect(cli.stderr).toMatch(/^shop is up \(.*\): https:\/\/shop\.test/m);
  expect(cli.stderr).not.toMatch(/✓|is deployed/);
  backend.run(60_000);
  expect(await done).toBe(0);
  expect(cli.stderr).toMatch(/✓ shop_web.*\nshop is deployed/);
});

test("a function's update prints its address when it serves too", async () => {
  const { davit, harness, backend } = await localProject("", { "a.ts": "export default { fetch() {} };" });
  const line = "function deploy a.ts --host shop.test -e";
  expect((await davit(`${line} A=1 -d`)).code).toBe(0);
  const cli = harness();
  const done = cli.run(...`${line} A=2`.split(" "));
  await until(() => cli.hasProgress);
  backend.run(4_000);
  await until(() => cli.stderr.includes("for an early crash"));
  expect(cli.stderr).toMatch(/^fn-a is up \(.*\): https:\/\/shop\.test/m);
  backend.run(60_000);
  expect(await done).toBe(0);
});

test("a crash in the monitor time fails a deployment without any flag", async () => {
  const { backend, cli, done } = await monitoredUpdate();
  await until(() => cli.stderr.includes("watching"));
  for (const { id, specVersion } of backend.model.state.task.values())
    if (specVersion === 2) backend.model.status(id, { state: "failed", reason: "exit code 1" });
  backend.run(30_000);
  expect(await done).toBe(6);
  expect(cli.stderr).toContain("rolled back");
});

test.each(["deploy", "scale web=1", "service update shop_web --image web:2"])(
  "davit %s does not wait for the monitor time of an earlier update",
  async (line) => {
    const { davit, done, client } = await monitoredUpdate(["--no-wait-monitor"]);
    expect(await done).toBe(0);
    expect(await client("GET /v1/rollouts")).toMatchObject([{ state: "watching" }]);
    expect(await davit(line, { env: { TAG: "2" } })).toMatchObject({ code: 0 });
  },
);

test("a blue-green deployment waits for the monitor time, and not for the end of its old tasks", async () => {
  const { backend, cli, done } = await monitoredUpdate([], "update: {strategy: blue-green, keep: 1h}");
  await until(() => cli.stderr.includes("watching shop_web"));
  backend.run(60_000);
  expect(await done).toBe(0);
  expect(cli.stderr).toContain("the old tasks are kept");
});
