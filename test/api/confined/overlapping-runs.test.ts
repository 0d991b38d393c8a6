// Tests that a token cannot get past the limits of its stack with jobs whose runs overlap.

import { expect, test } from "vitest";
import { deploy, serve } from "../serving.ts";
import { confinedTo, stack } from "./set-up.ts";

test.each([
  ["the tasks of a stack", "pr1", ["pr1"], { tasks: 3 }, "3 tasks"],
  ["the tasks of all stacks of a pattern", "pr*", ["pr1", "pr2"], { tasks: 3 }, "3 tasks"],
  ["reserved memory", "pr1", ["pr1"], { memory: 30 * 2 ** 20 }, "30 MiB of reserved memory"],
])("the overlapping runs of jobs stay within the limit on %s", async (_scope, pattern, names, body, limit) => {
  const serving = await serve();
  const { backend, client } = serving;
  backend.model.node("n1");
  const { ci } = await confinedTo(serving, pattern);
  await client("PATCH /v1/limits", { stack: pattern, body });
  const job = {
    deploy: { resources: { reservations: { memory: "10M" } } },
    "x-davit": { schedule: "* * * * * *", job: { overlap: "allow" } },
  };
  for (const name of names) await deploy(ci, stack(job, {}, name));
  for (let second = 0; second < 6; second++) backend.run(1_000);
  const runs = [...backend.model.state.run.values()];
  expect(runs.filter(({ state }) => state === "running")).toHaveLength(3);
  expect(runs.at(-1)).toMatchObject({ state: "skipped", message: expect.stringContaining(`limit of ${limit}`) });
});
