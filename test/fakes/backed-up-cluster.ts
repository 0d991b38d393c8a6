// A model cluster that runs Compose files, is backed up as a whole, and can be rebuilt on new hosts. All changes come
// from the real commands and the real planner.

import { expect } from "vitest";
import { type ClusterData, clusterDataOf } from "#core/backups/cluster/data.ts";
import { type BackupChange, changeBackup, requestBackup } from "#core/commands/backups/cluster-settings.ts";
import { newCodeIn } from "#core/commands/backups/new-code.ts";
import { withUpdateBackup } from "#core/commands/backups/update-backups.ts";
import type { Command } from "#core/commands/base/command.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import {
  type DataRollbackRequest,
  type DataRollbackResult,
  requestDataRollback,
} from "#core/commands/stacks/data-rollback-request.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { clusterOf } from "#core/facts/nodes/nodes.ts";
import type { ClusterBackup } from "#core/model/cluster/cluster-backup.ts";
import type { Rebuild, RebuildItem } from "#core/model/cluster/rebuild.ts";
import type { EventDraft } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges, type State, type World } from "#core/model/world.ts";
import { prepareRebuild } from "#core/restore/rebuild/prepare.ts";
import { recordItem, requireRebuild, startRebuild } from "#core/restore/rebuild/steps.ts";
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

/** Returns the services of a shop whose application has this version, and keeps its data in a database. */
export function shopServices(version: string, web: Keys = {}): Record<string, Keys> {
  return { db: { ...on("n1", "db:/db"), image: "db:v1" }, web: { image: `web:${version}`, ...web } };
}

export function deployShop(...args: Parameters<typeof shopServices>): Command<unknown> {
  return deployStack(composeStack("shop", shopServices(...args)));
}

/** Returns a cluster that runs version v1 of the shop. It has a repository, but no nightly backup yet. */
export function backedUpShop(web: Keys = {}): BackedUpCluster {
  const model = new BackedUpCluster().compose("shop", shopServices("v1", web));
  model.run(30_000);
  model.setBackup();
  return model;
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
    this.repository.createVolumes();
    return this;
  }

  /** Applies the command after the backups that it needs, as the API does, and lets its rollouts end. */
  update(command: Command<unknown>, { isSkipped = false, forMs = 30_000 } = {}): this {
    this.apply((state, context) => {
      const outcome = command(state, context);
      return newCodeIn(state, outcome.changes, context).reduce((sum, newCode) => {
        this.repository.beginUpdateBackup(newCode);
        if (!isSkipped) this.repository.workOnUpdate(newCode.stack);
        const made = this.repository.updateBackupOf(newCode.stack)?.entry;
        this.repository.endUpdateBackup(newCode.stack);
        return withUpdateBackup(state, sum, { ...newCode, made }, context);
      }, outcome);
    });
    this.run(forMs);
    return this;
  }

  readonly worldOf = (state: State): World => ({ ...this.world(), state });

  requestDataRollback(request: Partial<DataRollbackRequest> = {}): DataRollbackResult {
    const { worldOf } = this;
    return this.apply(requestDataRollback({ stack: "shop", include: [], allowsStaying: false, worldOf, ...request }));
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
