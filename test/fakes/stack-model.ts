// A model cluster with the stack "shop", which is changed by the real commands. For tests of what a sequence of a
// user's commands leads to.

import { progressView } from "#api/views/services/progress.ts";
import type { ProgressView } from "#contract/cluster/system.ts";
import type { Command } from "#core/commands/base/command.ts";
import { resolveService } from "#core/commands/base/resolve.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { templateOf } from "#core/facts/services/tasks.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";
import { applyChanges } from "#core/model/world.ts";
import { commandContext } from "./command-context.ts";
import { stackOf } from "./stacks.ts";
import { WorldModel } from "./world-model.ts";

export class StackModel extends WorldModel {
  constructor() {
    super();
    for (const name of ["n1", "n2", "n3"]) this.node(name);
  }

  /** Applies the command, and lets time pass. The default is enough for a rollout and its monitor period. */
  command(command: Command<unknown>, forMs = 20_000): void {
    this.nowMs += 1;
    applyChanges(this.state, command(this.state, commandContext(this.nowMs, `at ${this.nowMs}`)).changes);
    if (forMs > 0) this.run(forMs);
  }

  deployStack(services: readonly ServiceSpec[], forMs?: number): void {
    this.command(deployStack(stackOf("shop", services)), forMs);
  }

  idOf(name: string): string {
    return resolveService(this.state, `shop_${name}`).id;
  }

  /** Returns the image of each running task. */
  images(name: string): readonly string[] {
    return this.running(this.idOf(name)).map((task) => templateOf(this.state, task)?.container.image ?? "");
  }

  /** Returns what a waiting command is told. */
  progressOf(name: string): ProgressView {
    return progressView(this.world(), this.idOf(name), false);
  }
}
