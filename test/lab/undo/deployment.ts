// Plays the owner of one application, who deploys its bad version under writes and undoes that. Checks afterwards that
// the old version works, and where each acknowledged write is.

import { expect } from "vitest";
import { quoteArgv } from "#ssh/base/quote.ts";
import type { Cluster } from "../harness/cluster.ts";
import { type Application, type Content, imageOf, numbersIn, type Reader } from "./applications.ts";
import { FIRST_IDS, type Item, missingFrom, WrittenSite } from "./written-site.ts";

export const UNDO = "davit rollback --data --yes";

export class Deployment extends WrittenSite<Application> {
  /** The writes that the current data must have. */
  #expected: readonly number[] = FIRST_IDS;

  static start(cluster: Cluster, name: string, application: Application): Promise<Deployment> {
    return new Deployment(cluster, name, application).begin();
  }

  /** Deploys version 2, and returns the command's output. */
  async update(line = "davit deploy"): Promise<string> {
    this.application.writeProject(this, 2);
    const { exitCode, output } = await this.type(line);
    expect(exitCode, output).toBe(this.application.updateExitCode);
    await this.application.untilDamaged(this);
    return output;
  }

  async updateWithBackup(): Promise<void> {
    const output = await this.update();
    expect(output).toContain(`backing up ${this.name} before its update`);
    expect(output).not.toContain("without a backup");
  }

  /** Runs both steps under writes, and checks the result. Returns what the old data has. */
  async expectUndo(
    damage: () => Promise<unknown> = () => this.updateWithBackup(),
    undo: () => Promise<unknown> = () => this.succeed(UNDO),
  ): Promise<Content> {
    let earlier = this.#expected;
    const { acknowledged, failures } = await this.writeDuring(async (writer) => {
      earlier = [...earlier, ...writer.acknowledged];
      await damage();
      await writer.untilMore();
      await undo();
      expect((await this.read()).version).toBe(1);
    });
    const [current, old] = [await this.read(), await this.#readOldData()];
    expect(missingFrom(current, earlier), "writes from before the update that the current data lacks").toEqual([]);
    expect(missingFrom(current, current.rows), "rows without a file").toEqual([]);
    const moved = missingFrom(current, acknowledged);
    expect(missingFrom(old, moved), "acknowledged writes that neither the current nor the old data has").toEqual([]);
    expect(moved.length, "writes that have left the application").toBeGreaterThan(0);
    console.log(`${this.name}: ${acknowledged.length} writes, ${moved.length} in old data, ${failures.length} failed`);
    this.#expected = current.rows;
    return old;
  }

  async #readOldData(): Promise<Content> {
    const { stage, items } = await this.undoState();
    expect(stage).toBe("done");
    const read = (reader: Reader, isUploads: boolean): Promise<readonly number[]> => {
      const item = items.find(({ name, keptAs }) => keptAs !== undefined && name.endsWith("uploads") === isUploads);
      return this.#readCopy(item ?? expect.fail(`old data is missing: ${JSON.stringify(items)}`), reader);
    };
    const { readers } = this.application;
    const [rows, files] = await Promise.all([read(readers.rows, false), readers.files && read(readers.files, true)]);
    return { rows, files: files ?? rows };
  }

  /** A database changes the files that it opens, so it gets a copy. */
  async #readCopy({ kind, node, keptAs = "" }: Item, { image, path, script }: Reader): Promise<readonly number[]> {
    const { lab } = this.cluster;
    const copy = `/var/lib/docker/copy-of-${Bun.hash(keptAs)}`;
    const source = keptAs.startsWith("/") ? keptAs : `/var/lib/docker/volumes/${keptAs}/_data`;
    if (kind === "volume") {
      await this.must(`davit volume export ${keptAs} >${lab.pathOf(node, `${copy}.tar`)}`);
      await lab.on(node, `mkdir ${copy} && tar -xf ${copy}.tar -C ${copy}`);
    } else await lab.on(node, `cp -a ${source} ${copy}`);
    const docker = ["docker", "run", "--rm", "--network=none", "--entrypoint=sh", `--volume=${copy}:${path}`];
    const numbers = await lab.on(node, quoteArgv([...docker, imageOf(this, image), "-c", script]));
    await lab.on(node, `rm -rf ${copy} ${copy}.tar`);
    return numbersIn(numbers);
  }
}
