// Tests which commits the commit queue writes with the disk reserve when the disk is full.

import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { expect, onTestFinished, test } from "vitest";
import { CommitQueue, type CommitRequest } from "#coordinator/base/commit-queue.ts";
import { DiskFullError } from "#core/base/errors.ts";
import { asId } from "#core/base/ids.ts";
import { REVOCATION_RESERVE_BYTES } from "#core/facts/cluster/reserve-use.ts";
import type { Change, Task, UserToken } from "#core/model/records.ts";
import { emptyState } from "#core/model/world.ts";
import { DiskReserve } from "#disk/reserve.ts";
import type { Store } from "#ports/store.ts";
import { FakeClock } from "#test/fakes/fake-clock.ts";

const TOKEN: UserToken = {
  id: asId<"token">("t"),
  index: 1,
  name: "ci",
  role: "viewer",
  createdAtMs: 0,
  expiresAtMs: 9,
};
const REMOVE_SERVICE: Change = { op: "delete", kind: "service", id: "web" };
const STORE_CONFIG: Change = { op: "put", kind: "configFile", record: { id: "c", data: "" } };
const REVOCATION = fromUser({ op: "put", kind: "userToken", record: { ...TOKEN, revokedAtMs: 1 } });

function fromUser(...changes: Change[]): CommitRequest {
  return { changes, audit: [{ actor: "socket", action: "test", subject: "", outcome: "ok", message: "" }] };
}

/** The disk has room for one commit for each deleted part of the reserve. Two parts are there for removals. */
async function fullDisk() {
  const directory = mkdtempSync(`${tmpdir()}/davit-reserve-`);
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const reserve = new DiskReserve(directory, REVOCATION_RESERVE_BYTES + 512 * 1024);
  await reserve.fill();
  const partCount = readdirSync(directory).length;
  let revision = 0;
  const store: Pick<Store, "commit"> = {
    commit: async () => {
      if (revision >= partCount - readdirSync(directory).length) throw new DiskFullError("the disk is full");
      return { revision: ++revision, events: [] };
    },
  };
  const state = emptyState();
  const onFatalError = (): never => expect.fail("the queue gave up");
  const queue = new CommitQueue({
    store: store as Store,
    clock: new FakeClock(),
    epoch: 1,
    state,
    revision,
    onFatalError,
    reserve,
  });
  const isSaved = (request: CommitRequest): Promise<boolean> =>
    queue
      .commit(() => ({ ...request, result: undefined }))
      .then(
        () => true,
        (error: unknown) => (error instanceof DiskFullError ? false : Promise.reject(error)),
      );
  return { state, isSaved };
}

test("on a full disk, a token can still be revoked after removals have used up their share of the reserved disk space", async () => {
  const { isSaved } = await fullDisk();
  const removal = fromUser(REMOVE_SERVICE);
  expect([await isSaved(removal), await isSaved(removal), await isSaved(removal)]).toEqual([true, true, false]);
  expect(await isSaved(REVOCATION)).toBe(true);
});

test("on a full disk, a deployment cannot use the reserved disk space, even if the deployment also removes a service", async () => {
  const { isSaved } = await fullDisk();
  expect(await isSaved(fromUser(REMOVE_SERVICE, STORE_CONFIG))).toBe(false);
});

test("on a full disk, a token revocation and a service removal succeed even if they share a transaction with a deployment that does not fit", async () => {
  const { isSaved } = await fullDisk();
  const requests = [fromUser(STORE_CONFIG), fromUser(REMOVE_SERVICE), REVOCATION];
  expect(await Promise.all(requests.map(isSaved))).toEqual([false, true, true]);
});

test("on a full disk, the planner may use the reserved disk space only for the tasks of a removed service", async () => {
  const { state, isSaved } = await fullDisk();
  state.task.set("orphan", { id: asId<"task">("orphan"), serviceId: asId<"service">("removed") } as Task);
  expect(await isSaved({ changes: [{ op: "delete", kind: "volumePin", id: "v" }] })).toBe(false);
  expect(await isSaved({ changes: [{ op: "delete", kind: "task", id: "orphan" }] })).toBe(true);
});
