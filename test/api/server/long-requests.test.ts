// Tests requests that name more objects than fit into a URL.

import { expect, test } from "vitest";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { deploy, refusal, serve } from "../serving.ts";

test("the progress of 600 services can be followed until all are done", async () => {
  const { client, backend } = await serve();
  backend.model.node("n1");
  await deploy(client, stackOf("shop", [serviceOf("shop", "web")]));
  const removed = Array.from({ length: 599 }, (_, at) => String(at).padStart(25, "0"));
  const ids = [...removed, ...backend.model.state.service.keys()];
  const areAllDone: boolean[] = [];
  for await (const views of client.watchProgress(ids)) {
    expect(views.map(({ serviceId }) => serviceId)).toEqual(ids);
    areAllDone.push(views.every(({ done }) => done));
    backend.run(60_000);
  }
  expect([areAllDone[0], areAllDone.at(-1)]).toEqual([false, true]);
});

test("a URL that is too long is reported as such, and not as the answer of another program", async () => {
  const { client } = await serve();
  expect((await refusal(client("GET /v1/services", { stack: "x".repeat(20_000) }))).code).toBe("too_large");
});
