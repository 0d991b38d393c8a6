// Tests the exit codes of commands that wait for a service whose last update was rolled back automatically.

import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { serve, type Serving, until } from "../api/serving.ts";
import { Harness } from "./harness.ts";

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
    await until(() => cli.stderr.includes("shop_web: converging"));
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
