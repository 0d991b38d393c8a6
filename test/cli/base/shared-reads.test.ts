// Tests for how long the steps of a command share an answer, and how many round trips that leaves.

import { expect, test } from "vitest";
import { withSharedReads } from "#cli/base/shared-reads.ts";
import { localProject } from "../local-project.ts";

test("an answer is shared until it is three seconds old, or until the command writes", async () => {
  const { harness, client: other } = await localProject("web: {image: web}");
  let nowMs = 0;
  const client = await withSharedReads({ ...harness().context(), nowMs: () => nowMs }).client();
  const addAndCount = async (writer: typeof client, name: string) => {
    await writer("POST /v1/tokens", { body: { name, role: "viewer" } });
    return (await client("GET /v1/tokens")).length;
  };
  expect([await addAndCount(other, "a"), await addAndCount(other, "b")]).toEqual([1, 1]);
  nowMs = 3_000;
  expect(await addAndCount(other, "c")).toBe(3);
  expect([await addAndCount(client, "d"), await addAndCount(other, "e")]).toEqual([4, 5]);
});

test.each([
  ["ps", 1],
  // The reads, the stack, its services, and their versions after the progress stream.
  ["deploy", 4],
])("%s of an unchanged stack waits for %i rounds of requests", async (command, rounds) => {
  const services = "web: {build: ., volumes: [./a:/a, ./b:/b]}, worker: {build: .}";
  const { davit, client } = await localProject(services, { "a/file": "a", "b/file": "b" });
  expect(await davit("deploy -d --build")).toMatchObject({ code: 0 });
  let answeredRounds = 0;
  const counting = async (...request: Parameters<typeof client>) => {
    const round = answeredRounds + 1;
    return await client(...request).finally(() => (answeredRounds = Math.max(answeredRounds, round)));
  };
  expect(await davit(command, { client: Object.assign(counting, client) })).toMatchObject({ code: 0 });
  expect(answeredRounds).toBe(rounds);
});
