// Data of removed volumes is deleted as soon as it can be, and a node that refuses is asked again, not all the time.

import { expect, test } from "vitest";
import { VolumeDeletions } from "../../src/coordinator/nodes/volume-deletions.ts";
import { asId } from "../../src/core/model/ids.ts";
import { controllerContext } from "../fakes/controller-context.ts";
import { FakeClock, settle } from "../fakes/fake-clock.ts";
import { WorldModel } from "../fakes/world-model.ts";

const MINUTE_MS = 60_000;

/** n1 and n2 have data of a removed volume; engines answer as `answer` says. */
function begun(answer: (node: string) => boolean | Error) {
  const clock = new FakeClock();
  const model = new WorldModel();
  const copies = ["n1", "n2"].map((name) => ({ nodeId: model.node(name), wasUsed: true }) as const);
  model.state.volumeDeletion.set("data", { id: "data", copies, askedAtMs: 0 });
  const tries: string[] = [];
  const context = controllerContext(clock, model);
  const deletions = new VolumeDeletions(context, {
    deleteOn: async (id) => {
      tries.push(id);
      const answered = answer(id);
      if (answered instanceof Error) throw answered;
      return answered;
    },
  });
  deletions.start();
  const events = (): readonly string[] => context.events.map(({ message }) => message);
  return { clock, model, tries, events, deletions, tell: context.notify };
}

test("data is deleted on each node that answers, and on the others when they are back", async () => {
  const { model, tries, events, deletions, tell } = begun(() => true);
  model.lose(asId("n2"));
  deletions.wake();
  deletions.wake();
  await settle();
  expect(tries).toEqual(["n1"]);
  expect(events()).toEqual(["data of removed volume data deleted on n1"]);
  model.comeBack(asId("n2"));
  tell();
  await settle();
  expect(tries).toEqual(["n1", "n2"]);
  expect(model.state.volumeDeletion.size).toBe(0);
});

test("a node that refuses is asked again ever less often, and its reason is kept", async () => {
  let isHeld = true;
  const { clock, model, tries, events, deletions } = begun((node) =>
    node === "n2" && isHeld ? new Error("container backup has it") : false,
  );
  deletions.wake();
  await clock.advance(60 * MINUTE_MS);
  expect(tries.length).toBeLessThan(80);
  expect(events()).toEqual(["data of removed volume data cannot be deleted on n2: container backup has it"]);
  isHeld = false;
  await clock.advance(MINUTE_MS);
  expect(model.state.volumeDeletion.size).toBe(0);
  deletions.stop();
});
