// Receives the reports in which the tasks of notes.py name the versions of their code and data, 20 times a second.

import { createSocket } from "node:dgram";
import { expect } from "vitest";
import { waitUntil } from "../harness/cluster.ts";
import type { Lab } from "../harness/lab.ts";
import type { Version } from "./applications.ts";

type Report = { readonly atMs: number; readonly service: string; readonly code: number; readonly data: number };

export class Witness {
  address = "";
  readonly #socket = createSocket("udp4");
  #reports: Report[] = [];

  async listen({ gateway }: Lab): Promise<void> {
    this.#socket.on("message", (message) => this.#reports.push(JSON.parse(message.toString()) as Report));
    await new Promise<void>((resolve) => this.#socket.bind(0, gateway, resolve));
    this.address = `${gateway}:${this.#socket.address().port}`;
  }

  close(): void {
    this.#socket.close();
  }

  /**
   * Runs `work`, which must take both services to this version. Meanwhile each task has the data of its own version, and
   * the previous data is never in use once any of the other is.
   */
  async expectNoMixture(version: Version, work: () => Promise<unknown>): Promise<void> {
    this.#reports = [];
    await this.#untilBothRun(3 - version);
    await work();
    await this.#untilBothRun(version);
    const reports = this.#reports.toSorted((a, b) => a.atMs - b.atMs);
    expect(reports.filter(({ code, data }) => code !== data).slice(0, 5), "code on other data").toEqual([]);
    const sinceSwap = reports.slice(reports.findIndex(({ data }) => data === version));
    expect(sinceSwap.filter(({ data }) => data !== version).slice(0, 5), "volumes of different times").toEqual([]);
  }

  #untilBothRun(version: number): Promise<number> {
    return waitUntil(`both services report version ${version}`, 30_000, () =>
      ["web", "files"].every((name) => this.#reports.some(({ service, code }) => service === name && code === version)),
    );
  }
}
