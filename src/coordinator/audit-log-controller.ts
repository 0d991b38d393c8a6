// Writes denied requests (refusals) to the audit log. They are aggregated in memory and written every few seconds, so
// ten thousand denied requests from one client cause one entry and almost no disk load.

import type { AuditDraft } from "../core/model/records.ts";
import { addRefusal, type Refusals } from "../core/model/refusals.ts";
import type { Store } from "../ports/store.ts";
import { Controller, type ControllerContext, type NextRunMs } from "./controllers/controller.ts";

/** Time between writes. A crash loses at most the entries of one interval. */
export const FLUSH_INTERVAL_MS = 5_000;

type AuditLogControllerInput = {
  readonly store: Pick<Store, "recordRefusals">;
  readonly epoch: number;
};

export class AuditLogController extends Controller {
  readonly #input: AuditLogControllerInput;
  #pending: Refusals = new Map();

  constructor(context: ControllerContext, input: AuditLogControllerInput) {
    super(context, { name: "audit-log", firstRunAfterMs: FLUSH_INTERVAL_MS, retryMs: FLUSH_INTERVAL_MS });
    this.#input = input;
  }

  add({ actor, action, subject, message }: AuditDraft): void {
    const nowMs = this.context.clock.nowMs();
    addRefusal(this.#pending, { actor, action, subject, message, count: 1, firstAtMs: nowMs, lastAtMs: nowMs });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    await this.flush();
    return FLUSH_INTERVAL_MS;
  }

  /** Writes the pending entries. On failure, keeps them for the next attempt and rejects. */
  override async flush(): Promise<void> {
    const refusals = [...this.#pending.values()].flatMap((byActor) => [...byActor.values()]);
    if (refusals.length === 0) return;
    this.#pending = new Map();
    const { store, epoch } = this.#input;
    try {
      await store.recordRefusals(epoch, refusals);
    } catch (error) {
      for (const refusal of refusals) addRefusal(this.#pending, refusal);
      throw error;
    }
  }
}
