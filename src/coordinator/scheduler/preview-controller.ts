// Removes previews (stacks that were deployed with `--expires`) when they expire.

import { type CommandContext, withAudit } from "#core/commands/base/command.ts";
import { previewExpiries, removeExpiredPreview } from "#core/commands/stacks/previews.ts";
import { recordFormerNames } from "#core/confinement/former-names.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Maximum time between checks. The system clock may be changed meanwhile, and a running timer would not notice. */
const MAX_WAIT_MS = 60_000;

export class PreviewController extends Controller {
  readonly #commandContext: () => CommandContext;

  constructor(context: ControllerContext, commandContext: () => CommandContext) {
    super(context, { name: "previews", wakeOn: ({ kind }) => kind === "service" });
    this.#commandContext = commandContext;
  }

  protected override reconcile(): NextRunMs {
    const { queue, clock } = this.context;
    const waitsMs: number[] = [];
    for (const [stack, expiresAtMs] of previewExpiries(queue.state)) {
      if (expiresAtMs > clock.nowMs()) waitsMs.push(expiresAtMs - clock.nowMs());
      else this.jobs.run(stack, () => this.#remove(stack));
    }
    return waitsMs.length === 0 ? undefined : Math.min(MAX_WAIT_MS, ...waitsMs);
  }

  async #remove(stack: string): Promise<undefined> {
    const command = withAudit("davit", "stack.remove", recordFormerNames(removeExpiredPreview(stack)), stack);
    await this.context.queue.commit((state) => command(state, this.#commandContext()));
  }
}
