// Data arrives whatever fails on the way, and however often the coordinator starts anew.

import fc from "fast-check";
import { expect, test } from "vitest";
import { VolumeTransfers } from "../../src/coordinator/nodes/volume-transfers.ts";
import { moveVolume } from "../../src/core/commands/volume-transfers.ts";
import type { State, World } from "../../src/core/model/world.ts";
import { controllerContext } from "../fakes/controller-context.ts";
import { FakeClock } from "../fakes/fake-clock.ts";
import { Shop } from "../core/commands/shop-with-data.ts";

/** What happens at the next call of a node: it works, fails, or works without anybody hearing of it. */
type Fate = "works" | "fails" | "dies";

/** The coordinator's part, on a cluster whose hosts keep what was copied. */
class Story {
  readonly shop = new Shop();
  readonly clock = new FakeClock();
  readonly done: string[] = [];
  /** Whether each copy that was put in place was made while no task had the volume. */
  isClean = true;
  readonly #fates: Fate[];
  readonly context = controllerContext(this.clock, this.shop.world);
  #part: VolumeTransfers;

  constructor(fates: readonly Fate[]) {
    this.#fates = [...fates];
    this.#part = this.#start();
  }

  worldOf = (state: State): World => ({ ...this.shop.world.world(), state });

  #start(): VolumeTransfers {
    const call = async (what: string): Promise<void> => {
      const fate = this.#fates.shift() ?? "works";
      if (fate === "fails") throw new Error("no answer");
      if (what === "copy last" && this.shop.place === this.shop.home) this.isClean = false;
      this.done.push(what);
      if (fate !== "dies") return;
      this.#part.stop();
      this.#part = this.#start();
      // nobody waits for this answer any more
      await new Promise(() => undefined);
    };
    const part = new VolumeTransfers(this.context, {
      hosts: {
        copy: (_from, _to, _volume, isLast) => call(isLast ? "copy last" : "copy"),
        place: () => call("place"),
        discard: async () => undefined,
        tidy: async () => undefined,
      },
    });
    part.start();
    return part;
  }

  /** Lets hosts and the planner work until nothing is on its way; false if that never comes. */
  async run(): Promise<boolean> {
    for (let turn = 0; turn < 60; turn++) {
      await this.clock.advance(70_000);
      this.shop.go();
      this.context.notify();
      if (this.shop.world.state.volumeTransfer.size === 0) return true;
    }
    return false;
  }
}

test("a volume arrives after any failures and new starts, copied for the last time while no task had it", async () => {
  const fates = fc.array(fc.constantFrom<Fate>("works", "fails", "dies"), { maxLength: 8 });
  await fc.assert(
    fc.asyncProperty(fates, async (given) => {
      const story = new Story(given);
      const { shop } = story;
      shop.run(moveVolume({ ref: "data", node: shop.other, worldOf: story.worldOf }));
      expect(await story.run()).toBe(true);
      shop.go();
      expect([shop.place, story.isClean]).toEqual([shop.other, true]);
      expect(story.done.slice(-2)).toEqual(["copy last", "place"]);
    }),
    { seed: 7, numRuns: 25 },
  );
});
