// A deployed application that gets numbered writes, and in whose folder a test types commands.

import { expect } from "vitest";
import { pushImages } from "../apps/images.ts";
import { type Cluster, waitUntil } from "../harness/cluster.ts";
import { ProjectFolder } from "../harness/project-folder.ts";
import { type Content, imageOf, type Site } from "./applications.ts";
import { Writer } from "./writer.ts";

/** The writes that the bad versions destroy. */
export const FIRST_IDS = Array.from({ length: 10 }, (_, id) => id);

export type Item = { readonly kind: string; readonly name: string; readonly node: string; readonly keptAs?: string };
export type UndoState = { readonly stage: string; readonly message?: string; readonly items: readonly Item[] };

export class WrittenSite<Kind extends Site = Site> extends ProjectFolder {
  readonly application: Kind;
  #nextId = FIRST_IDS.length;

  constructor(cluster: Cluster, name: string, application: Kind) {
    super(cluster, name);
    this.application = application;
  }

  /** Deploys version 1, and makes the first writes. */
  async begin(): Promise<this> {
    const { cluster, application, name } = this;
    await pushImages(cluster.lab, application.images.map((kind) => imageOf(this, `${kind}-1`)).join(" "));
    application.writeProject(this, 1);
    await this.must("davit deploy");
    await waitUntil(`${name} answers`, 60_000, () =>
      (application.install ?? application.read)(this).then(Boolean, () => false),
    );
    for (const id of FIRST_IDS) await application.write(this, id);
    return this;
  }

  /** Runs a line, and logs it with its output and its time. */
  async type(line: string): Promise<{ readonly exitCode: number; readonly output: string }> {
    const startedMs = performance.now();
    const { exitCode, stdout, stderr } = await this.run(line);
    const tookMs = Math.round(performance.now() - startedMs);
    console.log(`${this.name}$ ${line}\n${stderr}${stdout}exit code ${exitCode} after ${tookMs} ms`);
    return { exitCode, output: stderr + stdout };
  }

  async succeed(line: string): Promise<string> {
    const { exitCode, output } = await this.type(line);
    expect(exitCode, `${line}\n${output}`).toBe(0);
    return output;
  }

  read(): ReturnType<Site["read"]> {
    return this.application.read(this);
  }

  undoState(): Promise<UndoState> {
    return this.cluster.coordinator.get(`/v1/stacks/${this.name}/data-rollback`);
  }

  /** Returns the writer, which has stopped. */
  async writeDuring(work: (writer: Writer) => Promise<unknown>): Promise<Writer> {
    const writer = new Writer(() => {
      const id = this.#nextId++;
      return [id, this.application.write(this, id)];
    });
    try {
      await writer.untilMore();
      await work(writer);
      await writer.untilMore();
    } finally {
      await writer.stop();
    }
    return writer;
  }
}

/** Returns the writes whose row or file is missing. */
export function missingFrom(content: Content, ids: readonly number[]): readonly number[] {
  const whole = new Set(content.rows).intersection(new Set(content.files));
  return ids.filter((id) => !whole.has(id));
}
