// Asks the nodes about the host folders that their tasks mount, and records those that hold data. A task then waits if
// such a folder is gone. It also finds the folders of tasks that an earlier release has started.

import { folderUsesByNode, folderUsesOf } from "#core/assignments/folder-uses.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { NodeId } from "#core/base/ids.ts";
import { outcomeOf } from "#core/commands/base/command.ts";
import { pollIntervalMsOf } from "#core/facts/nodes/sites.ts";
import { findKnownFolder, knownFoldersAfterLook, saveKnownFolders } from "#core/facts/volumes/known-folders.ts";
import { nodeSupports } from "#core/model/features.ts";
import type { Change, Node } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";
import type { VolumeStoreClient } from "./clients/volume-store-client.ts";

/** An empty folder is not known yet, and may get its first file at any time. A known one seldom is another directory. */
const INTERVAL_MS = { empty: 5_000, known: 600_000 };

type InspectPlaces = VolumeStoreClient["inspectPlaces"];

export class FolderController extends Controller {
  readonly #inspect: InspectPlaces;
  /** A node is asked again early if one of these tasks has started, ended or become healthy. */
  readonly #lastPolls = new Map<
    NodeId,
    { readonly key: string; readonly atBootMs: number; readonly hasFailed: boolean }
  >();

  constructor(context: ControllerContext, inspect: InspectPlaces) {
    super(context, { name: "host folders", wakeOn: (change) => isAboutFolders(context.queue.state, change) });
    this.#inspect = inspect;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock, worldOf } = this.context;
    const { state, presence } = worldOf(queue.state);
    const usesByNode = folderUsesByNode(state);
    for (const id of this.#lastPolls.keys()) if (!usesByNode.has(id)) this.#lastPolls.delete(id);
    for (const [id, uses] of usesByNode) {
      const node = state.node.get(id);
      if (node === undefined || presence.get(id) !== "ready" || !nodeSupports(state, id, "knownFolders")) continue;
      const key = JSON.stringify(
        uses.map(({ task, isUnpinned }) => {
          const { attempt, state: taskState, healthy } = state.taskStatus.get(task.id) ?? {};
          return [task.id, attempt, taskState, healthy, isUnpinned];
        }),
      );
      const hasEmpty = uses.some(({ path, isUnpinned }) => !isUnpinned && !findKnownFolder(state, node, path));
      const last = this.#lastPolls.get(id);
      const intervalMs = pollIntervalMsOf(node, INTERVAL_MS[hasEmpty || last?.hasFailed === true ? "empty" : "known"]);
      if (last?.key === key && clock.bootMs() - last.atBootMs < intervalMs) continue;
      const paths = [...new Set(uses.map(({ path }) => path))];
      this.jobs.run(id, () => this.#look(node, paths, key));
    }
    return usesByNode.size === 0 ? undefined : INTERVAL_MS.empty;
  }

  async #look(node: Node, paths: readonly string[], key: string): Promise<undefined> {
    const { queue, clock, log } = this.context;
    const atBootMs = clock.bootMs();
    const found = await this.#inspect(node, paths).catch((error: unknown) =>
      log.debug("cannot look at the host's folders", { node: node.name, reason: reasonOf(error) }),
    );
    this.#lastPolls.set(node.id, { key, atBootMs, hasFailed: !found });
    if (!found) return;
    await queue.commit((state) => {
      const current = state.node.get(node.id);
      const all = current && knownFoldersAfterLook(state, current, folderUsesByNode(state).get(node.id) ?? [], found);
      return outcomeOf(undefined, all === undefined ? [] : saveKnownFolders(state, all));
    });
  }
}

function isAboutFolders(state: State, change: Change): boolean {
  const task = change.op === "put" && change.kind === "taskStatus" ? state.task.get(change.record.id) : undefined;
  return task !== undefined && folderUsesOf(state, task).length > 0;
}
