// Plays the owner of a site who restores it, or copies it to staging, while it gets writes. Checks afterwards that the
// data is that of one backup, and that no other stack has changed.

import { expect } from "vitest";
import type { TaskView } from "#contract/services/tasks.ts";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { waitUntil } from "../harness/cluster.ts";
import type { Writer } from "./writer.ts";
import { missingFrom, WrittenSite } from "./written-site.ts";

/** The writes that a backup must have, and those that were sent after it had ended. */
type Moment = { readonly before: readonly number[]; readonly after: readonly number[] };

export class RestoredSite extends WrittenSite {
  /** Returns the longest time without an acknowledged write. */
  async timeRestart(): Promise<number> {
    return (await this.writeDuring(() => this.succeed("davit restart"))).longestGapMs;
  }

  /** Returns the longest time without an acknowledged write. */
  async expectRestore(restore = (line: string): Promise<unknown> => this.succeed(line)): Promise<number> {
    const others = await this.#otherStacks(this.name);
    let moment: Moment = { before: [], after: [] };
    let later: readonly number[] = [];
    const { longestGapMs, failures } = await this.writeDuring(async (writer) => {
      moment = await this.#backUp(writer);
      await restore(`davit stack restore ${this.name} --yes`);
      await writer.untilMore();
      const count = writer.acknowledged.length;
      await writer.untilMore();
      later = writer.acknowledged.slice(count);
    });
    await expectMoment(this, { ...moment, before: [...moment.before, ...later] });
    expect(await this.#otherStacks(this.name), "the other stacks").toEqual(others);
    console.log(`${this.name}: away for ${Math.round(longestGapMs)} ms, ${failures.length} writes failed`);
    return longestGapMs;
  }

  async expectCopy(staging: WrittenSite, copy = (line: string): Promise<unknown> => this.succeed(line)): Promise<void> {
    const others = await this.#otherStacks(staging.name);
    let moment: Moment = { before: [], after: [] };
    const { acknowledged, failures } = await this.writeDuring(async (writer) => {
      moment = await this.#backUp(writer);
      await copy(`davit stack restore ${staging.name} --from-stack ${this.name} --yes`);
    });
    const tasks = await this.cluster.coordinator.get<readonly TaskView[]>(`/v1/tasks?stack=${staging.name}`);
    expect(
      tasks.filter(({ state }) => state === "running"),
      "tasks of the copy before its start",
    ).toEqual([]);
    await staging.succeed("davit start");
    await expectMoment(staging, moment);
    expect([failures, missingFrom(await this.read(), acknowledged)], "the source").toEqual([[], []]);
    expect(await this.#otherStacks(staging.name), "the other stacks").toEqual(others);
  }

  async #backUp(writer: Writer): Promise<Moment> {
    const before = [...(await this.read()).rows, ...writer.acknowledged];
    await this.succeed("davit backup");
    await writer.untilMore();
    const count = writer.acknowledged.length;
    await writer.untilMore();
    return { before, after: writer.acknowledged.slice(count) };
  }

  async #otherStacks(changed: string): Promise<unknown> {
    const { coordinator } = this.cluster;
    const tasks = await coordinator.get<readonly TaskView[]>("/v1/tasks");
    const volumes = await coordinator.get<readonly VolumeView[]>("/v1/volumes");
    return [...tasks.map(({ id, name }) => `${name} ${id}`), ...volumes.map(({ name }) => name)]
      .filter((text) => !text.startsWith(`${changed}_`))
      .sort();
  }
}

async function expectMoment(site: WrittenSite, { before, after }: Moment): Promise<void> {
  await waitUntil(`${site.name} answers`, 60_000, () => site.read().then(Boolean, () => false));
  const content = await site.read();
  expect(missingFrom(content, before), "writes that the data lacks").toEqual([]);
  expect(missingFrom(content, content.rows), "rows without their upload").toEqual([]);
  const present = new Set([...content.rows, ...content.files]);
  expect(
    after.filter((id) => present.has(id)),
    "parts of writes from after the backup",
  ).toEqual([]);
}
