// Tests the exit codes of commands that wait for a service whose last update was rolled back automatically.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { serve, type Serving, until } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

function composeFile(image: string): string {
  return `name: shop\nservices:\n  web: {image: "${image}", deploy: {update_config: {failure_action: rollback}}}\n`;
}

async function startBadUpdate(): Promise<Serving & { readonly cli: Harness }> {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  backend.model.broken.add("web:bad");
  const cwd = mkdtempSync(join(tmpdir(), "rollback-"));
  writeFileSync(join(cwd, "good.yaml"), composeFile("web:v1"));
  writeFileSync(join(cwd, "bad.yaml"), composeFile("web:bad"));
  const cli = new Harness({ client, cwd });
  expect(await cli.run("deploy", "-f", "good.yaml", "--detach")).toBe(0);
  backend.run(60_000);
  expect(await cli.run("deploy", "-f", "bad.yaml", "--detach")).toBe(0);
  return { ...serving, cli };
}

test.each([["deploy -f good.yaml"], ["service update shop_web --image web:v1"], ["service scale shop_web=1"]])(
  "after an automatic rollback, the command `%s` succeeds, because it requests the version that is already running",
  async (command) => {
    const { backend, cli } = await startBadUpdate();
    backend.run(60_000);
    expect(await cli.run(...command.split(" "))).toBe(0);
  },
);

test.each([
  ["during its update", 0],
  ["after the rollback", 60_000],
])(
  "`davit deploy` exits with code 6 when the same failing Compose file is deployed again %s",
  async (_when, delayMs) => {
    const { backend, cli } = await startBadUpdate();
    backend.run(delayMs);
    const done = cli.run("deploy", "-f", "bad.yaml");
    await until(() => cli.hasProgress);
    backend.run(60_000);
    expect(await done).toBe(6);
    expect(cli.stderr).toContain("rolled back to version 1");
  },
);

test("`rollout history` shows the failed version as rolled back, and the running one as restored", async () => {
  const { backend, cli } = await startBadUpdate();
  backend.run(60_000);
  await cli.run("rollout", "history", "shop_web");
  expect(cli.stdout).toMatch(/^ {2}2 .* local user +rolled back +image/m);
  expect(cli.stdout).toMatch(/^\* 1 .* stable +restored +image/m);
});

/** Updates `web` to a version that prints "boom" and crashes, and `api` to the given image. */
async function crashDuringDeployment(apiImage: string, isSeenLive: boolean): Promise<Harness> {
  const { backend, client } = await serve();
  const { model } = backend;
  model.node("n1");
  model.broken.add("web:bad");
  const cwd = mkdtempSync(join(tmpdir(), "rollback-"));
  const cli = new Harness({ client, cwd });
  const write = (web: string, api: string): void => {
    const deploy = "deploy: {update_config: {order: start-first, failure_action: rollback}}";
    const services = `{web: {image: "${web}", ${deploy}}, api: {image: "${api}", ${deploy}}, db: {image: db}}`;
    writeFileSync(join(cwd, "compose.yaml"), `name: shop\nservices: ${services}\n`);
  };
  write("web:v1", "api:v1");
  await cli.run("deploy", "--detach");
  backend.run(60_000);
  write("web:bad", apiImage);
  const done = cli.run("deploy");
  await until(() => cli.hasProgress);
  model.planUntilIdle();
  for (const { id, specVersion, serviceId } of model.state.task.values())
    if (specVersion === 2 && model.state.service.get(serviceId)?.name === "shop_web")
      model.status(id, { state: "failed", reason: "exit code 1", lastOutput: "boom" });
  if (isSeenLive) await until(() => cli.stderr.includes("exit code 1"));
  backend.run(60_000);
  expect(await done).toBe(6);
  return cli;
}

test.each([
  ["before", true],
  ["only after", false],
])("`davit deploy` shows a crashed task's output once if it learns of it %s the rollback", async (_, isSeenLive) => {
  const { stderr } = await crashDuringDeployment("api:v1", isSeenLive);
  expect(stderr.match(/boom/g)).toHaveLength(1);
  expect(stderr).toMatch(/hint: see davit service logs shop_web --task \S+ and .* deploy again\n$/);
  expect(stderr).not.toContain("on the new version");
});

test("after an automatic rollback, `davit deploy` names the services that stay updated, and how to undo that", async () => {
  const cli = await crashDuringDeployment("api:v2", false);
  expect(cli.stderr).toMatch(/- shop_api stays on the new version\n.*, or run davit stack rollback shop\n$/);
  expect(await cli.run("stack", "rollback", "shop", "--detach")).toBe(0);
});

test("`davit deploy` suggests no rollback if all updated services have gone back", async () => {
  expect((await crashDuringDeployment("web:bad", false)).stderr).toMatch(/deploy again\n$/);
});
