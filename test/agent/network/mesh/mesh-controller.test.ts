// Tests when the mesh controller reconciles the host. Each run starts a dozen programs, and a node's tasks change far
// more often than its mesh.

import { expect, test } from "vitest";
import type { NodeAssignment } from "#core/model/assignments.ts";
import type { MeshNode, MeshRoutes } from "#core/model/network/routes.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";
import { silentLog } from "#test/fakes/silent-log.ts";
import { MeshController } from "#workers/agent/network/mesh/mesh-controller.ts";
import { NODE } from "../../agent-world.ts";

/** This mesh does not include the node itself, so the tests change nothing on this machine. */
const MESH: MeshRoutes = {
  kind: "mesh",
  addressPool: "10.210.0.0/16",
  servicePool: "10.210.224.0/19",
  encryption: "off",
  port: 51_820,
  nodes: [],
};

class Mesh {
  readonly clock = new FakeClock();
  isBroken = false;
  /** Simulates that another program deletes a routing rule. */
  deleteRule = (): void => {};
  readonly watcher = { changeCount: 1, close: (): void => {} };
  /** What the host names of nodes resolve to. */
  address = "192.0.2.7";
  #programs = 0;
  readonly #part = new MeshController({
    run: () => {
      this.#programs++;
      return Promise.resolve({ exitCode: this.isBroken ? 1 : 0, stdout: "[]", stderr: "broken" });
    },
    clock: this.clock,
    lookup: () => Promise.resolve(this.address),
    log: silentLog,
    keyPath: "/nowhere/mesh.key",
    directory: "/nowhere/mesh",
    wireguardDirectory: "/nowhere/wireguard",
    isCoordinatorConnected: () => true,
    unitDirectory: "/nowhere",
    recheckIntervalMs: 25_000,
    watchDeletions: (onDeletion) => {
      this.deleteRule = onDeletion;
      return this.watcher;
    },
  });

  watch(onOutsideChange: () => void): void {
    this.#part.watch(onOutsideChange);
  }

  /** Applies a view. Returns true if the controller ran any program on the host. */
  async reconciles(mesh: MeshRoutes = MESH, node: NodeAssignment = NODE): Promise<boolean> {
    const before = this.#programs;
    await this.#part.apply({ mesh, node });
    return this.#programs > before;
  }
}

test("while the mesh configuration is unchanged, the agent reconciles the mesh only at its periodic check", async () => {
  const mesh = new Mesh();
  expect(await mesh.reconciles()).toBe(true);
  expect(await mesh.reconciles(structuredClone(MESH), structuredClone(NODE))).toBe(false);
  await mesh.clock.advance(24_999);
  expect(await mesh.reconciles()).toBe(false);
  await mesh.clock.advance(1);
  expect(await mesh.reconciles()).toBe(true);
});

test("while the kernel reports no change, the agent checks the mesh only every five minutes", async () => {
  const mesh = new Mesh();
  mesh.watch(() => {});
  await mesh.reconciles();
  await mesh.clock.advance(299_999);
  expect(await mesh.reconciles()).toBe(false);
  await mesh.clock.advance(1);
  expect(await mesh.reconciles()).toBe(true);
});

test("the agent checks the mesh at its next periodic check after the kernel reports a change or a peer's name gets another address", async () => {
  const mesh = new Mesh();
  const peer = { nodeId: "other", name: "n2", endpoint: { host: "n2.example", port: 51_820 } } as MeshNode;
  const withPeer = { ...MESH, nodes: [peer] };
  mesh.watch(() => {});
  await mesh.reconciles(withPeer);
  mesh.watcher.changeCount++;
  expect(await mesh.reconciles(withPeer)).toBe(false);
  await mesh.clock.advance(25_000);
  expect(await mesh.reconciles(withPeer)).toBe(true);
  await mesh.clock.advance(25_000);
  expect(await mesh.reconciles(withPeer)).toBe(false);
  mesh.address = "192.0.2.8";
  expect(await mesh.reconciles(withPeer)).toBe(true);
});

test("the mesh is reconciled immediately when the mesh or the node changes", async () => {
  const mesh = new Mesh();
  await mesh.reconciles();
  const changed = { ...MESH, port: 51_821 };
  expect(await mesh.reconciles(changed)).toBe(true);
  expect(await mesh.reconciles(changed, { ...NODE, subnet: "10.210.2.0/24" })).toBe(true);
});

test("a failed mesh reconciliation is retried on the next call", async () => {
  const mesh = new Mesh();
  await mesh.reconciles();
  mesh.isBroken = true;
  await expect(mesh.reconciles({ ...MESH, port: 51_821 })).rejects.toThrow("read the mesh's state");
  mesh.isBroken = false;
  expect(await mesh.reconciles()).toBe(true);
});

test("when another program deletes a routing rule, the agent reconciles the mesh at once", async () => {
  const mesh = new Mesh();
  let wakeUps = 0;
  mesh.watch(() => wakeUps++);
  await mesh.reconciles();
  mesh.deleteRule();
  expect([wakeUps, await mesh.reconciles(), await mesh.reconciles()]).toEqual([1, true, false]);
});
