// Tests what commands say and do while a volume is on hold.

import { expect, test } from "vitest";
import { deploy } from "#test/api/serving.ts";
import { pinFrom } from "#test/fakes/pins.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import { setList } from "#test/set-list.ts";
import { Harness } from "../../harness.ts";
import { N1, N2, serveShop } from "../../served-shop.ts";

test("when new volumes are waiting for a host that a restored coordinator does not know, `node confirm-dead` ends their wait", async () => {
  const { backend, client } = await serveShop();
  const { state } = backend.model;
  setList(state, "unreportedHost", [{ name: "n9", host: "10.0.0.9", hasJoinedAfterBackup: true }]);
  await deploy(client, stackOf("blog", [serviceOf("blog", "db", { replicas: 1, volume: "blog_data" })]));
  const cli = new Harness({ client });
  await cli.run("status");
  expect(cli.stdout).toMatch(/its data may be on n9.*davit node confirm-dead n9/s);
  expect(await cli.run("node", "confirm-dead", "n8")).not.toBe(0);
  expect(await cli.run("node", "confirm-dead", "n9"), cli.stderr).toBe(0);
  expect((await client("GET /v1/volumes")).filter(({ hold }) => hold !== undefined)).toEqual([]);
});

test("while a volume is on hold, `volume ls` lists the copy that was used last first, and calls none old", async () => {
  const { backend, client, id } = await serveShop();
  const { state, nowMs } = backend.model;
  state.task.clear();
  state.volumePin.set(
    id,
    pinFrom({
      id,
      nodeIds: [N1],
      staleNodeIds: [N2],
      staleUsedAtMs: { n1: nowMs - 600_000, n2: nowMs - 180_000 },
      conflict: { kind: "diverged", nodes: ["n1", "n2"], lineages: [] },
    }),
  );
  backend.sizeOf = (node) => (node === "n1" ? 4_096 : 8_192);
  const cli = new Harness({ client, nowMs });
  await cli.run("volume", "ls");
  expect(cli.stdout).toMatch(/n2 \(used 3 min ago\), n1 \(used 10 min ago\) +8.0 KiB, 4.0 KiB/);
});

test.each(["missing", "diverged"] as const)(
  "the hint for a volume on hold (%s) names the newest copy",
  async (kind) => {
    const { backend, client, id } = await serveShop();
    const { volumePin, volumeReplica } = backend.model.state;
    backend.model.state.taskStatus.clear();
    const conflict = { kind, nodes: ["n1", "n2"], lineages: [] };
    volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2], staleUsedAtMs: { n1: 2_000 }, conflict }));
    for (const [node, snapshotAtMs] of Object.entries({ n1: 1_000, n2: 3_000 })) {
      volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs });
      const { hold } = await client("GET /v1/volumes/{ref}", { ref: id });
      expect(hold?.hint).toContain(`the one on ${node} was used or renewed last`);
    }
  },
);

test("the hint for a volume on hold names the copy that a task uses, not its second copy", async () => {
  const { backend, client, id } = await serveShop();
  const { volumePin, volumeReplica } = backend.model.state;
  const conflict = { kind: "diverged", nodes: ["n1", "n3"], lineages: [] } as const;
  volumePin.set(id, pinFrom({ id, nodeIds: [N1], staleNodeIds: [N2], staleUsedAtMs: { n1: 2_000 }, conflict }));
  volumeReplica.set(id, { id, volumeIds: [id], nodeId: N2, snapshotAtMs: 3_000 });
  expect((await client("GET /v1/volumes/{ref}", { ref: id })).hold?.hint).toContain("the one on n1 was used");
});
