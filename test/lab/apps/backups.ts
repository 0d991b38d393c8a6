// Backs up the volumes of an application while it writes, and checks that none of its containers restarts.

import { expect } from "vitest";
import type { VolumeView } from "#contract/volumes/volumes.ts";
import { quoteArgv } from "#ssh/base/quote.ts";
import type { CoordinatorProcess } from "../harness/cluster.ts";
import { eventually, type Project } from "./project.ts";

const MAX_WRITES = 1_000;
/** Some programs write too rarely to need a pause. This keeps a file changing, until it is removed. */
const KEEP_WRITING = 'touch "$0.on"; while test -e "$0.on"; do echo >>"$0"; sleep 0.1; done';

/** `store` makes the application write. */
export async function backUpUnderWrites(
  project: Project,
  coordinator: CoordinatorProcess,
  store: () => Promise<unknown>,
): Promise<void> {
  // A task that stood in during the last fault may still be stopping.
  await eventually(async () => expect(await project.platform.unsettled(project.name)).toEqual([]));
  const before = await project.containers();
  const volumes = await coordinator.get<readonly VolumeView[]>("/v1/volumes");
  for (const { name } of volumes.filter(({ stack }) => stack === project.name)) {
    await using writer = await startWriter(project, name);
    const ended = new AbortController();
    const backup = coordinator.must(["volume", "backup", name, "--to", "n1:/srv/backups"], { timeoutMs: 600_000 });
    const [output] = await Promise.all([backup.finally(() => ended.abort()), repeat(store, ended.signal)]);
    project.log(`backup of ${name}\n${output}`);
    expect(output).toContain(writer === undefined ? "it is crash-consistent" : "it is crash-consistent, with a pause");
  }
  expect(await project.containers(), "the containers after the backups").toEqual(before);
  expect(await project.platform.unsettled(project.name)).toEqual([]);
}

/** A write may need several attempts, because Docker refuses commands in a paused container. */
async function repeat(store: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
  for (let count = 0; count < MAX_WRITES && !signal.aborted; count++) await eventually(store);
}

/** Returns undefined if no container can write to the volume as a folder. */
async function startWriter(project: Project, volume: string): Promise<AsyncDisposable | undefined> {
  const { lab } = project.platform;
  for (const container of await project.containers()) {
    const mount = (await project.inspect(container)).Mounts.find(({ Name, RW }) => Name === volume && RW);
    const exec = (...argv: string[]) => lab.shell(container.host, quoteArgv(["docker", "exec", "-u0", ...argv]));
    if (mount === undefined || (await exec(container.id, "test", "-d", mount.Destination)).exitCode !== 0) continue;
    const file = `${mount.Destination}/.writes`;
    await exec("-d", container.id, "sh", "-c", KEEP_WRITING, file);
    return {
      [Symbol.asyncDispose]: async () => {
        await exec(container.id, "rm", `${file}.on`);
      },
    };
  }
  return undefined;
}
