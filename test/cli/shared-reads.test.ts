// Tests for how long the steps of a command share an answer.

import { expect, test } from "vitest";
import { withSharedReads } from "../../src/cli/shared-reads.ts";
import { localProject } from "./local-project.ts";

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
