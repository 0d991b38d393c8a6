// A model cluster that runs Compose files, is backed up as a whole, and can be rebuilt on new hosts. All changes come
// from the real commands and the real planner.

import { expect } from "vitest";
import { type ClusterData, clusterDataOf } from "#core/backups/cluster/data.ts";
import { type BackupChange, changeBackup, requestBackup } from "#core/commands/backups/cluster/settings.ts";
import type { Command } from "#core/commands/base/command.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup } from "#core/model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "#core/model/cluster/rebuild.ts";
import type { EventDraft } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { prepareRebuild } from "#core/restore/rebuild/prepare.ts";
import { recordItem, requireRebuild, startRebuild } from "#core/restore/rebuild/steps.ts";
import { mapCurrent } from "#core/volumes/copy-list.ts";
import { load } from "#test/compose/harness.ts";
import { FakeClusterBackups } from "./cluster-backups.ts";
import { commandContext } from "./command-context.ts";
import { WorldModel } from "./world-model.ts";

export const REPOSITORY = "/mnt/nas";

type Keys = { readonly volumes?: readonly unknown[]; readonly [key: string]: unknown };

/** Returns the keys of a service that runs on this node. */
export function on(node: string, ...volumes: string[]): Keys {
  return { volumes, deploy: { placement: { constraints: [`node.hostname == ${node}`] } } };
}

/** Loads a Compose file with these services. It declares the volumes that they mount, unless `declared` does. */
export function composeStack(name: string, services: Record<string, Keys>, declared: object = {}): StackSpec {
  const mounts = Object.values(services).flatMap(({ volumes = [] }) => volumes);
  const names = mounts.flatMap((mount) => /^\w+(?=:)/.exec(String(mount)) ?? []);
  const file = {
    name,
    services: Object.fromEntries(Object.entries(services).map(([key, keys]) => [key, { image: "web:v1", ...keys }])),
    volumes: { ...Object.fromEntries(names.map((volume) => [volume, {}])), ...declared },
  };
  const { stack, problems } = load(JSON.stringify(file), { files: { "data/": "" } });
  return stack ?? expect.fail(JSON.stringify(problems));
}

export class BackedUpCluster extends WorldModel {
  readonly repository = new FakeClusterBackups(this);
  readonly events: EventDraft[] = [];

  constructor(nodes: readonly string[] = ["n1", "n2"]) {
    super();
    for (const name of nodes) this.node(name);
  }

  apply<Result>(command: Command<Result>): Result {
    this.nowMs += 1;
    const { changes, result, events } = command(this.state, commandContext(this.nowMs, `at ${this.nowMs}`));
    applyChanges(this.state, changes);
    this.events.push(...events);
    return result;
  }

  /** Deploys the stack, and lets the nodes start it and create its volumes. */
  compose(...args: Parameters<typeof composeStack>): this {
    this.apply(deployStack(composeStack(...args)));
    this.run(10_000);
    for (const pin of this.state.volumePin.values())
      this.state.volumePin.set(
        pin.id,
        mapCurrent(pin, () => ({ presence: "present" })),
      );
    return this;
  }

  get backup(): ClusterBackup {
    return clusterOf(this.state).backup ?? expect.fail("the cluster has no backups");
  }

  get rebuild(): Rebuild {
    return requireRebuild(this.state);
  }

  data({ repository = REPOSITORY, include = [], exclude = [] }: BackupChange = {}): readonly ClusterData[] {
    return clusterDataOf(this.state, {
      repository,
      included: include,
      excluded: exclude,
      stacks: clusterOf(this.state).backup?.stacks ?? [],
    });
  }

  setBackup(change: BackupChange = {}): ClusterBackup {
    return this.apply(changeBackup({ repository: REPOSITORY, ...change }));
  }

  backUp(change: BackupChange = {}, isForced = false): this {
    this.setBackup(change);
    this.apply(requestBackup(isForced));
    this.repository.work();
    return this;
  }

  /** Makes a backup, and turns the state into that of the new coordinator, which has no nodes yet. */
  loseAllHosts(change: BackupChange = {}): this {
    this.setBackup(change);
    this.apply(requestBackup(false));
    this.repository.writeIndex();
    this.apply(prepareRebuild(this.nowMs));
    this.presence.clear();
    return this;
  }

  /** Adds the new hosts that are not there yet, and starts the rebuild. */
  moveTo(successors: Readonly<Record<string, string>>, areOldHostsOff = true): this {
    for (const name of Object.values(successors)) if (!this.state.node.has(name)) this.node(name);
    this.apply(startRebuild({ repository: REPOSITORY, login: {}, successors, areOldHostsOff }));
    return this;
  }

  item(name: string): RebuildItem {
    return this.rebuild.items.find((item) => item.name === name) ?? expect.fail(`the rebuild has no ${name}`);
  }

  /** Records that all pending data has arrived, apart from the named items, and lets the services start. */
  restoreAllBut(...names: string[]): this {
    for (const item of this.rebuild.items)
      if (item.state === "pending" && !names.includes(item.name)) this.apply(recordItem(item, { state: "restored" }));
    this.run(10_000);
    return this;
  }

  /** Returns the nodes on which the service runs. */
  nodesOf(service: string): readonly string[] {
    return this.running(resolveService(this.state, service).id).flatMap(
      ({ nodeId }) => this.state.node.get(nodeId ?? "")?.name ?? [],
    );
  }
}
