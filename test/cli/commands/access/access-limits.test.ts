// Tests that the limits on the cluster's tokens and grants do not look like a failure that passes by itself.

import { expect, test } from "vitest";
import { asId } from "#core/base/ids.ts";
import { grant } from "#test/api/confined/set-up.ts";
import { serve, type Serving } from "#test/api/serving.ts";
import { Harness } from "../../harness.ts";

async function statusOf({ socketPath }: Serving, method: string, path: string, body: object): Promise<number> {
  const request = { method, headers: { "content-type": "application/json" }, body: JSON.stringify(body) };
  return (await fetch(`http://davit${path}`, { ...request, unix: socketPath })).status;
}

test("a token above the limit is refused with status 413 and exit code 1, until another is revoked", async () => {
  const serving = await serve();
  await serving.tokenOf("viewer");
  const { userToken } = serving.backend.model.state;
  const [first = expect.fail("no token")] = userToken.values();
  for (let number = 2; number <= 1_000; number++)
    userToken.set(`t${number}`, { ...first, id: asId(`t${number}`), name: `old${number}` });
  expect(await statusOf(serving, "POST", "/v1/tokens", { name: "ci", role: "viewer" })).toBe(413);
  const cli = new Harness({ client: serving.client });
  expect(await cli.run("token", "create", "ci")).toBe(1);
  expect(cli.stderr).toContain("there are 1000 tokens already");
  await cli.run("token", "revoke", "old2");
  expect(await cli.run("token", "create", "ci")).toBe(0);
});

test("a grant above the limit is refused with status 413 and exit code 1", async () => {
  const serving = await serve();
  const ports = Array.from({ length: 100 }, (_, index) => `port=${index + 1}`);
  for (let number = 0; number < 50; number++) await grant(serving, `stack${number}`, ...ports);
  expect(await statusOf(serving, "PATCH", "/v1/grants/shop", { add: ["gpu"] })).toBe(413);
  const cli = new Harness({ client: serving.client });
  expect(await cli.run("grant", "add", "shop", "gpu")).toBe(1);
  expect(cli.stderr).toContain("at most 5000");
});
