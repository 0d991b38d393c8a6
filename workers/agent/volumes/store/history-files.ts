// Reads and writes a volume's history file, which is stored next to the data folder and records where the data came
// from. After `davit upgrade --back`, davit 0.2.0 can replace the data without updating this file. So the file also
// records the folder's inode, and is ignored if the folder now has a different inode. A history belongs to the
// data and not to a cluster, so it stays valid when the host joins another cluster.

import type { DataHistory } from "#core/model/volumes/data-history.ts";
import type { EngineVolume } from "#ports/engine-volumes.ts";
import type { DataFolder, VolumeDisk } from "./volume-disk.ts";

const HISTORY_FILE = "davit-history.json";
/**
 * davit 0.2.0 changes this file whenever it replaces the data. The history file stores this file's text as
 * `legacyTransfer`, so a replacement is detected even if an inode is reused.
 */
const LEGACY_TRANSFER_FILE = "davit-transfer";

type HistoryFile = {
  readonly inode: string;
  readonly legacyTransfer: string;
  readonly history: DataHistory;
  readonly operationId?: string;
  readonly digest?: string | undefined;
};

/** The data of a volume on this node. `operationId` identifies the move, import, restore or sync that put it here. */
export type VolumeData = {
  readonly folder: DataFolder;
  readonly history?: DataHistory;
  readonly operationId?: string;
  /** The digest that a replica had after its sync. It reveals writes from outside davit. */
  readonly digest?: string | undefined;
};

export class HistoryFiles {
  readonly #disk: VolumeDisk;

  constructor(disk: VolumeDisk) {
    this.#disk = disk;
  }

  /** Returns undefined if the volume has no data folder. */
  async read(volume: EngineVolume): Promise<VolumeData | undefined> {
    const [folder, text, legacyTransfer = ""] = await Promise.all([
      this.#disk.statData(volume),
      this.#disk.readFile(volume, HISTORY_FILE),
      this.#disk.readFile(volume, LEGACY_TRANSFER_FILE),
    ]);
    if (folder === undefined) return undefined;
    const file = parse(text);
    if (file?.inode !== folder.inode || file.legacyTransfer !== legacyTransfer) return { folder };
    const { history, operationId, digest } = file;
    return { folder, history, digest, ...(operationId === undefined ? {} : { operationId }) };
  }

  /** Whether neither a label nor a history file shows that davit has ever created or used the volume. */
  async isUnmarked(volume: EngineVolume): Promise<boolean> {
    return !("davit.cluster" in volume.labels) && (await this.#disk.readFile(volume, HISTORY_FILE)) === undefined;
  }

  /**
   * Writes the history file. `data.folder` may still be in another volume. In that case, the history takes effect when
   * the folder is moved into this volume.
   */
  async write(volume: EngineVolume, data: VolumeData & { readonly history: DataHistory }): Promise<void> {
    const { folder, ...fields } = data;
    const legacyTransfer = (await this.#disk.readFile(volume, LEGACY_TRANSFER_FILE)) ?? "";
    const file: HistoryFile = { inode: folder.inode, legacyTransfer, ...fields };
    await this.#disk.writeFile(volume, HISTORY_FILE, `${JSON.stringify(file, undefined, 2)}\n`);
  }
}

/** A damaged file is treated as missing, so that it cannot stop a service from using its data. */
function parse(text: string | undefined): HistoryFile | undefined {
  if (text === undefined) return undefined;
  try {
    const file = JSON.parse(text) as Partial<HistoryFile> | null;
    return Array.isArray(file?.history?.lineage.supersedes) ? (file as HistoryFile) : undefined;
  } catch {
    return undefined;
  }
}
