// Asks the nodes whether tasks have written to the volumes of `./file` and `./folder` mounts. A volume without writes is
// configuration, which follows its services to other nodes.

import { reasonOf } from "#core/base/errors.ts";
import type { CommandContext } from "#core/commands/base/command.ts";
import { type FileCheck, fileChecksOf, folderWritersOf, recordFileCheck } from "#core/commands/volumes/file-checks.ts";
import { pollIntervalMsOf } from "#core/facts/nodes/sites.ts";
import { pinOf } from "#core/facts/volumes/copies.ts";
import { knownFilesOf } from "#core/facts/volumes/sent-files.ts";
import type { Node, Volume } from "#core/model/records.ts";
import { allSentFilesOf } from "#core/model/volumes/sent-files.ts";
import { withFirstDigest } from "#core/volumes/sent-listing.ts";
import type { FileCheckTimes } from "../base/file-check-times.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { Retry } from "../controllers/work-queue.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

/** A first write that is younger than this when its node is lost stays there as old data. */
const CHECK_INTERVAL_MS = 5_000;
/** Each check reads the attributes of up to 20,000 files. */
const LARGE_FOLDER_INTERVAL_MS = 30_000;
const TICK_MS = 1_000;

export type SentFilesControllerInput = {
  readonly store: Pick<VolumeStoreClient, "checkFiles" | "inspectImage">;
  readonly checkTimes: FileCheckTimes;
  readonly commandContext: () => CommandContext;
};

export class SentFilesController extends Controller {
  readonly #input: SentFilesControllerInput;
  /** By the key of the check. */
  readonly #checkedAtBootMs = new Map<string, number>();

  /** The VOLUME paths of the image that each task runs. */
  readonly #imagePathsByTaskId = new Map<string, readonly string[]>();

  constructor(context: ControllerContext, input: SentFilesControllerInput) {
    super(context, { name: "sent-files", wakeOn: "any change" });
    this.#input = input;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock, worldOf } = this.context;
    const checks = new Map(fileChecksOf(queue.state).map((check) => [check.key, check]));
    for (const key of this.#checkedAtBootMs.keys()) if (!checks.has(key)) this.#checkedAtBootMs.delete(key);
    for (const id of this.#imagePathsByTaskId.keys())
      if (!queue.state.task.has(id)) this.#imagePathsByTaskId.delete(id);
    if (checks.size === 0) return undefined;
    const { presence } = worldOf(queue.state);
    for (const [key, check] of checks) {
      const node = queue.state.node.get(check.nodeId);
      if (node === undefined || presence.get(node.id) !== "ready") continue;
      const isLarge = allSentFilesOf(check.volume).at(-1)?.image !== undefined;
      const intervalMs = pollIntervalMsOf(node, isLarge ? LARGE_FOLDER_INTERVAL_MS : CHECK_INTERVAL_MS);
      if (clock.bootMs() - (this.#checkedAtBootMs.get(key) ?? -Infinity) >= intervalMs)
        this.jobs.run(key, () => this.#check(node, check));
    }
    return TICK_MS;
  }

  /** Returns undefined if no container on the node shows it. */
  async #isAtImageVolume(node: Node, volume: Volume): Promise<boolean | undefined> {
    const answers: boolean[] = [];
    for (const { taskId, targets, ...request } of folderWritersOf(this.context.queue.state, volume, node.id)) {
      if (!this.#imagePathsByTaskId.has(taskId)) {
        const { isPresent, volumes } = await this.#input.store.inspectImage(node, request);
        if (!isPresent) continue;
        this.#imagePathsByTaskId.set(taskId, volumes);
      }
      answers.push(targets.some((target) => this.#imagePathsByTaskId.get(taskId)?.includes(target)));
    }
    return answers.length === 0 ? undefined : answers.includes(true);
  }

  async #check(node: Node, { volume, key, role, content: before }: FileCheck): Promise<Retry | undefined> {
    const { queue, clock, log } = this.context;
    const { store, checkTimes, commandContext } = this.#input;
    try {
      const known = knownFilesOf(queue.state, withFirstDigest(queue.state, volume, commandContext().hashBytes));
      const didExpectWrites = pinOf(queue.state, volume.id).expectsWrites === true;
      const expectsWrites = (await this.#isAtImageVolume(node, volume)) ?? didExpectWrites;
      const { content } = await store.checkFiles(node, { volume: volume.name, known });
      if (role === "inactive" || content !== before || expectsWrites !== didExpectWrites)
        await queue.commit((state) => recordFileCheck(key, content, expectsWrites)(state, commandContext()));
      if (role === "current") checkTimes.note(queue.state, volume.id);
      this.#checkedAtBootMs.set(key, clock.bootMs());
      return undefined;
    } catch (error) {
      const reason = reasonOf(error);
      log.warn("cannot check a volume for writes", { volume: volume.name, node: node.name, reason });
      return { reason };
    }
  }
}
