// Tests that a config of a Compose file does not pass for a named config outside a confined stack, nor the other way round.

import { expect, test } from "vitest";
import { deploy } from "../serving.ts";
import { setUp, stack } from "./set-up.ts";

const withConfig = (name: string, stackName = "ci") =>
  stack({ configs: [name] }, { configs: { [name]: { content: "default" } } }, stackName);

test.each(["the token", "an admin"])(
  "a confined stack that %s has deployed does not get the new contents of a shared config",
  async (author) => {
    const { ci, client } = await setUp();
    await client("PUT /v1/configs/{name}", { name: "site", body: { data: btoa("default") } });
    await deploy(author === "the token" ? ci : client, withConfig("site"));
    await deploy(client, withConfig("site", "own"));
    const changed = await client(
      "PUT /v1/configs/{name}",
      { name: "site", body: { data: btoa("new") } },
      { ifMatch: 1 },
    );
    expect(changed.services).toEqual(["own_x"]);
    expect((await ci("GET /v1/services/{ref}", { ref: "ci_x" })).version).toBe(1);
  },
);

test("a confined token cannot prevent the removal of another stack's config", async () => {
  const { ci, client } = await setUp();
  await client("PUT /v1/configs/{name}", { name: "own_site", body: { stack: "own", data: btoa("default") } });
  await deploy(ci, withConfig("own_site"));
  await client("DELETE /v1/configs/{name}", { name: "own_site" });
  expect(await client("GET /v1/configs")).toEqual([]);
});

test("the removal of its own config does not tell a confined token that another stack has the same contents", async () => {
  const { ci, client } = await setUp();
  await deploy(client, withConfig("ci_site", "own"));
  await ci("PUT /v1/configs/{name}", { name: "ci_site", body: { stack: "ci", data: btoa("default") } });
  await ci("DELETE /v1/configs/{name}", { name: "ci_site" });
  expect(await client("GET /v1/configs")).toEqual([]);
});
