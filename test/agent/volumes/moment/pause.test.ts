// Tests the end of the pause during which the last changes of a volume are copied.

import { expect, onTestFinished, test } from "vitest";
import { LocalNode, localTransports } from "../local-node.ts";

test("copying a volume fails and names the likely causes if a paused container resumes too early", async () => {
  const host = new LocalNode("n1");
  onTestFinished(() => host.remove());
  const request = { volumes: ["data"], containerIds: [], timer: "unused" };
  const resume = (): Promise<unknown> => localTransports(host).operations.call(host.node, "resumeUsers", request);
  host.users = [{ id: "c1", name: "db", state: "paused", labels: {} }];
  await resume();
  host.users = [{ id: "c1", name: "db", state: "running", labels: {} }];
  await expect(resume()).rejects.toThrow("their pause is limited, so a busy node or a slow network can cause this");
});

test("a pause that has ended, or that an earlier agent began, does not count as unbroken", async () => {
  const host = new LocalNode("n1");
  onTestFinished(() => host.remove());
  host.users = [{ id: "c1", name: "db", state: "running", labels: {} }];
  const request = { volumes: ["data"], containerIds: ["c1"], timer: "unknown" };
  await expect(localTransports(host).operations.call(host.node, "resumeUsers", request)).rejects.toThrow(
    "running again",
  );
});

test("a pause fails if its container has just stopped", async () => {
  const host = new LocalNode("n1");
  onTestFinished(() => host.remove());
  host.users = [{ id: "c1", name: "db", state: "running", labels: {} }];
  const request = { volumes: ["data"], limitMs: 10_000 };
  await expect(localTransports(host).operations.call(host.node, "pauseUsers", request)).rejects.toThrow(
    "has just stopped",
  );
});
