// Watches the coordinator's own storage for `davit status` and the metrics. The controller measures the free space of
// the data directory. After a write has failed on a full disk, the controller repeats a test write until one succeeds,
// because an idle cluster may have nothing else to write. While there is room, the controller refills the disk reserve:
// files that occupy space, so that davit can free that space when the disk is full.

import { DiskFullError } from "#core/base/errors.ts";
import { RESERVE_BYTES } from "#core/facts/cluster/reserve-use.ts";
import type { DiskSpace } from "#core/model/nodes/low-disk.ts";
import type { StorageStatus } from "#core/problems/coordinator.ts";
import type { DiskReserve } from "#disk/reserve.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

const STORAGE_CHECK_INTERVAL_MS = 10_000;
/** On a full disk, small writes still fit into SQLite's own free space. So a write alone does not prove recovery. */
const MIN_FREE_BYTES_FOR_RECOVERY = 8 * 1024 ** 2;

type StorageControllerInput = {
  readonly hostName: string;
  readonly dataDir: string;
  readonly measureDisk: (path: string) => Promise<DiskSpace>;
  readonly reserve?: Pick<DiskReserve, "fill">;
  readonly queue: { readonly writeError: string | undefined };
};

export class StorageController extends Controller {
  readonly #input: StorageControllerInput;
  #disk: DiskSpace | undefined;
  /** The last write error, until the store has recovered. */
  #writeError: string | undefined;

  constructor(context: ControllerContext, input: StorageControllerInput) {
    super(context, { name: "storage", retryMs: STORAGE_CHECK_INTERVAL_MS });
    this.#input = input;
  }

  storageStatus(): StorageStatus {
    const { hostName, dataDir, queue } = this.#input;
    this.#writeError = queue.writeError ?? this.#writeError;
    return { hostName, dataDir, disk: this.#disk, writeError: this.#writeError };
  }

  protected override async reconcile(): Promise<NextRunMs> {
    const { measureDisk, dataDir, reserve } = this.#input;
    this.#disk = await measureDisk(dataDir);
    const hasFailed = this.storageStatus().writeError !== undefined;
    if (hasFailed && this.#disk.freeBytes >= MIN_FREE_BYTES_FOR_RECOVERY) await this.#testWrite();
    if (this.#disk.freeBytes >= RESERVE_BYTES + MIN_FREE_BYTES_FOR_RECOVERY) await reserve?.fill();
    return STORAGE_CHECK_INTERVAL_MS;
  }

  async #testWrite(): Promise<void> {
    const event = {
      type: "coordinator.store_recovered",
      subject: { kind: "coordinator", id: "coordinator", name: this.#input.hostName },
      message: "the coordinator can save changes again, after its disk was full",
    };
    try {
      await this.context.queue.commit(() => ({ changes: [], events: [event], result: undefined }));
      this.#writeError = undefined;
    } catch (error) {
      // The commit queue keeps this error, and it is already reported as a problem.
      if (!(error instanceof DiskFullError)) throw error;
    }
  }
}
