// Tests that `davit service maintenance` reports success only when the nodes have applied the change.

import { expect, test } from "vitest";
import { route, stack } from "#test/api/confined/set-up.ts";
import { deploy, serve } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

test("`service maintenance` waits for a node that is slow to apply the change, and fails if it never does", async () => {
  let onWait = (): unknown => undefined;
  const after = (delayMs: number, run: () => void) => {
    const timer = delayMs < 1_000 ? setImmediate(() => (onWait(), run())) : undefined;
    return { cancel: () => clearImmediate(timer) };
  };
  const { backend, client } = await serve({ clock: { after } });
  backend.model.node("n1");
  backend.behind.add(backend.model.node("n2"));
  await deploy(client, stack(route("ci.test")));
  const cli = new Harness({ client });
  expect(await cli.run("service", "maintenance", "on", "ci_x")).toBe(5);
  expect(cli.screen).toMatch(/^davit: maintenance of ci_x is on, but not yet on n2\n/);
  onWait = () => backend.behind.clear();
  expect(await cli.run("service", "maintenance", "on", "ci_x")).toBe(0);
  expect(cli.stdout).toBe("ci_x answers with its maintenance page\n");
});
