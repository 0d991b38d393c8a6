// Defines a model cluster of three nodes, to which tests deploy the stack shop from Compose text with `x-davit.idle`.

import { expect } from "vitest";
import type { NodeId } from "#core/base/ids.ts";
import type { Command } from "#core/commands/base/command.ts";
import { type DeployResult, deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { isCompleted } from "#core/facts/services/tasks.ts";
import type { NodeStatus } from "#core/model/records.ts";
import type { StackSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { recordUsedCopies } from "#core/volumes/used-copies.ts";
import { load } from "#test/compose/harness.ts";
import { commandContext } from "#test/fakes/command-context.ts";
import { StackModel } from "#test/fakes/stack-model.ts";
import { nodeId } from "./placing.ts";

export type Services = Readonly<Record<string, object>>;

export const DB = { volumes: ["db:/data"] };
export const ALWAYS_AWAKE = "always awake";

export function on(...constraints: readonly string[]): object {
  return { deploy: { placement: { constraints } } };
}

export function stackWith(services: Services, idle = "10m"): StackSpec {
  const entries = Object.entries(services).map(([name, keys]) => [name, { image: `${name}:v1`, ...keys }] as const);
  const extension = idle === ALWAYS_AWAKE ? {} : { "x-davit": { idle } };
  const text = JSON.stringify({ ...extension, services: Object.fromEntries(entries), volumes: { db: {}, files: {} } });
  const { stack, problems } = load(text);
  return stack ?? expect.fail(problems.map(({ message }) => message).join("; "));
}

export class Site extends StackModel {
  apply<Result>(command: Command<Result>): Result {
    this.nowMs += 1;
    const { changes, result } = command(this.state, commandContext(this.nowMs, `at ${this.nowMs}`));
    applyChanges(this.state, changes);
    this.settle();
    return result;
  }

  deployFile(services: Services, idle?: string): DeployResult {
    return this.apply(deployStack(stackWith(services, idle)));
  }

  /** Runs long enough for a failover and for the end of its duplicates. Planning again then changes nothing. */
  settle(): void {
    for (let round = 0; round < 3; round++) {
      this.nowMs += 61_000;
      this.run(5_000, () => applyChanges(this.state, recordUsedCopies(this.state)));
    }
    expect(this.plan()).toEqual([]);
  }

  report(name: string, fields: Partial<NodeStatus>): void {
    const status = this.state.nodeStatus.get(name) ?? expect.fail(`no node ${name}`);
    this.state.nodeStatus.set(name, { ...status, ...fields });
  }

  label(name: string, labels: Readonly<Record<string, string>>): void {
    this.state.node.set(name, { ...(this.state.node.get(name) ?? expect.fail(`no node ${name}`)), labels });
  }

  /** The nodes of the tasks that should run, or "waiting". */
  get places(): readonly string[] {
    const tasks = [...this.state.task.values()].filter(
      (one) => one.desired === "running" && !isCompleted(this.state, one),
    );
    return [...new Set(tasks.map((task) => task.nodeId ?? "waiting"))].sort();
  }

  /** Fails unless all tasks are on one node. */
  get onlyNode(): NodeId {
    expect(this.places).toEqual([expect.stringMatching(/^n\d$/)]);
    return nodeId(this.places.join(""));
  }
}
