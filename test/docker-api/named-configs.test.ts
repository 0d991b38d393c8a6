// Tests that the configs of the docker command belong to their stack like its other objects.

import { expect, test } from "vitest";
import { confinedTo } from "#test/api/confined/set-up.ts";
import { deployStack, DockerClient, serveDocker } from "./serving.ts";

test("removing a stack with davit also removes the configs of docker stack deploy, and no others", async () => {
  const serving = await serveDocker();
  await deployStack(serving.docker, "shop");
  const { ci } = await confinedTo(serving, "ci");
  await deployStack(new DockerClient(ci), "ci");
  const { steps } = await ci("DELETE /v1/stacks/{name}", { name: "ci" });
  expect(steps.map(({ subject }) => subject.kind)).toContain("config");
  expect((await serving.client("GET /v1/configs")).map(({ stack }) => stack)).toEqual(["shop"]);
});

test("the configs of all stacks of a pattern token count towards one limit", async () => {
  const serving = await serveDocker();
  const { ci } = await confinedTo(serving, "pr*");
  const create = (number: number) =>
    ci("PUT /v1/configs/{name}", {
      name: `pr${number}_big`,
      body: { stack: `pr${number}`, data: Buffer.alloc(500_000, number).toString("base64") },
    });
  const createMany = async () => {
    for (let number = 0; number < 40; number++) await create(number);
  };
  await expect(createMany()).rejects.toThrow("the stacks pr* together");
});
