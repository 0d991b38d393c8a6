// Keeps a container's own files, such as a log, from filling the disk that other tasks need. Shortly before the disk is
// full, the task whose files have grown most is stopped. Its files stay. Growth in a volume or a host's folder is the
// user's data, and is only reported.

import { deepEqual } from "#core/base/canonical.ts";
import { reasonOf } from "#core/base/errors.ts";
import { formatBytes } from "#core/base/format-bytes.ts";
import { type DiskGrowth, describeFiles } from "#core/model/nodes/growth.ts";
import { Loop } from "#ports/loop.ts";
import type { Capacity } from "../host/resource-pressure.ts";
import type { DataFolder, DiskReader } from "../host/task-folders.ts";
import { type DiskShortage, isUp } from "../plan/base/types.ts";
import { checkIntervalMs } from "./check-interval.ts";
import { type GrownFolder, keptDiskBytes } from "./disk-growth.ts";
import { FolderWatch, isLowDisk } from "./folder-watch.ts";
import { type GuardContext, roundedBytes, type TaskContainer } from "./guard-context.ts";

/** The share of the lost room that containers' own files must have taken. Stopping them helps little otherwise. */
const MIN_SHARE_TO_STOP = 0.5;
/** With a smaller share, something else has filled the disk, such as images or a program outside davit. */
const MIN_SHARE_TO_NAME = 0.25;
/** The part of the disk from which an ended container's files are worth removing. */
const LARGE_FRACTION = 0.01;
/** Volumes are measured while less than this part of the disk is free, so that their growth is known once it is low. */
const DATA_WATCH_FRACTION = 0.3;
/** The rate of growth is measured over at least this time, because programs write in bursts. */
const RATE_MS = 2_000;
/** Ordinary logs and databases write less. */
const MIN_SHRINKING_BYTES_PER_MS = 1024;
const RETRY_MS = 10_000;

export class DiskGuard {
  readonly #context: GuardContext;
  readonly #reader: DiskReader;
  readonly #loop: Loop;
  readonly #ownFiles: FolderWatch;
  readonly #data: FolderWatch;
  /** The folders with the containers' own files, by container. Only a running container tells its folder. */
  readonly #paths = new Map<string, string>();
  #rate: { readonly atMs: number; readonly freeBytes: number; readonly bytesPerMs: number } | undefined;
  #listed: { readonly folder: GrownFolder; readonly files: DiskGrowth["files"] } | undefined;
  /** Set while a disk is low. */
  growth: DiskGrowth | undefined;
  shortage: DiskShortage | undefined;

  constructor(context: GuardContext, reader: DiskReader) {
    this.#context = context;
    this.#reader = reader;
    const { clock } = context;
    this.#ownFiles = new FolderWatch(clock, () => this.#measureOwnFiles());
    this.#data = new FolderWatch(clock, () =>
      reader.measure("data", new Map(this.#dataFolders().map(({ path }) => [path, path]))),
    );
    this.#loop = new Loop({
      clock,
      run: () => this.#check(),
      onError: (error) => this.#warn(error),
      retryMs: RETRY_MS,
    });
  }

  /** Call this once the containers are known, and before any of them is started. */
  start(): void {
    this.shortage = this.#shortageOf(this.#reader.capacity("containers"));
    this.#loop.wake();
  }

  stop(): void {
    this.#loop.stop();
  }

  async #check(): Promise<number> {
    const disk = this.#reader.capacity("containers");
    if (disk.total === 0) return RETRY_MS;
    const dataDisk = this.#reader.capacity("data");
    const bytesPerMs = this.#measureRate(disk);
    await this.#ownFiles.update(disk);
    // A volume may have very many files, so nothing waits for it.
    if (dataDisk.free < dataDisk.total * DATA_WATCH_FRACTION)
      this.#data.update(dataDisk).catch((error: unknown) => this.#warn(error));
    else this.#data.forget();
    const own = isLowDisk(disk) ? this.#ownFiles.mostGrown(disk) : undefined;
    const owner = this.#context.containers().find(({ container }) => container.id === own?.key);
    const ownGrowth = own && owner && (await this.#describe(own, owner));
    const keptBytes = keptDiskBytes(disk.total, bytesPerMs);
    if (ownGrowth && disk.free < keptBytes && own.share >= MIN_SHARE_TO_STOP && isUp(owner.container))
      this.#context.failAttempt(owner.task.taskId, "disk", stopReason(ownGrowth));
    const data = isLowDisk(dataDisk) ? this.#data.mostGrown(dataDisk) : undefined;
    const isOwn =
      own !== undefined && own.share >= Math.max(MIN_SHARE_TO_NAME, Math.min(data?.share ?? 0, MIN_SHARE_TO_STOP));
    this.#publish(isOwn ? ownGrowth : this.#describeData(data), this.#shortageOf(disk));
    return checkIntervalMs(disk.free - keptBytes, bytesPerMs >= MIN_SHRINKING_BYTES_PER_MS);
  }

  #measureRate({ free: freeBytes }: Capacity): number {
    const atMs = this.#context.clock.bootMs();
    const last = this.#rate ?? { atMs, freeBytes, bytesPerMs: 0 };
    const elapsedMs = atMs - last.atMs;
    this.#rate = elapsedMs < RATE_MS ? last : { atMs, freeBytes, bytesPerMs: (last.freeBytes - freeBytes) / elapsedMs };
    return this.#rate.bytesPerMs;
  }

  #measureOwnFiles(): Promise<ReadonlyMap<string, number>> {
    const containers = this.#context.containers().map(({ container }) => container);
    for (const id of this.#paths.keys()) if (!containers.some((one) => one.id === id)) this.#paths.delete(id);
    for (const container of containers) {
      const path = this.#paths.get(container.id) ?? this.#reader.ownFilesOf(container);
      if (path !== undefined) this.#paths.set(container.id, path);
    }
    return this.#reader.measure("containers", this.#paths);
  }

  #dataFolders(): readonly (DataFolder & { readonly service: string })[] {
    return this.#context
      .containers()
      .flatMap(({ task, container }) =>
        this.#reader.dataOf(task, container).map((folder) => ({ ...folder, service: task.serviceName })),
      );
  }

  async #describe(folder: GrownFolder, { task }: TaskContainer): Promise<DiskGrowth> {
    if (!deepEqual(this.#listed?.folder, folder))
      this.#listed = { folder, files: await this.#reader.largestFiles(this.#paths.get(folder.key) ?? "") };
    const files = (this.#listed?.files ?? []).map(({ path, bytes }) => ({ path, bytes: roundedBytes(bytes) }));
    return { service: task.serviceName, kind: "container", bytes: roundedBytes(folder.bytes), files };
  }

  #describeData(grown: GrownFolder | undefined): DiskGrowth | undefined {
    if (grown === undefined || grown.share < MIN_SHARE_TO_NAME) return undefined;
    const folder = this.#dataFolders().find(({ path }) => path === grown.key);
    return (
      folder && { service: folder.service, kind: folder.kind, name: folder.name, bytes: roundedBytes(grown.bytes) }
    );
  }

  #shortageOf(disk: Capacity): DiskShortage | undefined {
    if (!isLowDisk(disk)) return undefined;
    const large = [...this.#ownFiles.sizes].filter(([, bytes]) => bytes >= disk.total * LARGE_FRACTION);
    return { largeContainerIds: large.map(([id]) => id) };
  }

  #publish(growth: DiskGrowth | undefined, shortage: DiskShortage | undefined): void {
    if (deepEqual([growth, shortage], [this.growth, this.shortage])) return;
    [this.growth, this.shortage] = [growth, shortage];
    this.#context.onChange();
  }

  #warn(error: unknown): void {
    this.#context.log.warn("cannot find out what fills the disk", { reason: reasonOf(error) });
  }
}

function stopReason({ bytes, files = [] }: DiskGrowth): string {
  const largest = files.length === 0 ? "" : `. The largest: ${describeFiles(files)}`;
  return `davit stopped it, because its container's own files (${formatBytes(bytes)}) were about to fill the disk${largest}`;
}
