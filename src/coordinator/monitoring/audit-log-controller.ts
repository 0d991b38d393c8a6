// Writes denied requests to the audit log. They are aggregated in memory and written every few seconds, so
// ten thousand denied requests from one client cause one entry and almost no disk load.

import { addDeniedRequest, type DeniedRequestsByActor } from "#core/facts/access/denied-requests.ts";
import type { AuditDraft } from "#core/model/records.ts";
import type { Store } from "#ports/store.ts";
import { Controller, type ControllerContext, type NextRunMs } from "../controllers/controller.ts";

/** Time between writes. A crash loses at most the entries of one interval. */
export const FLUSH_INTERVAL_MS = 5_000;

type AuditLogControllerInput = {
  readonly store: Pick<Store, "auditDeniedRequests">;
  readonly epoch: number;
};

export class AuditLogController extends Controller {
  readonly #input: AuditLogControllerInput;
  #pending: DeniedRequestsByActor = new Map();

  constructor(context: ControllerContext, input: AuditLogControllerInput) {
    super(context, { name: "audit-log", firstRunAfterMs: FLUSH_INTERVAL_MS, retryMs: FLUSH_INTERVAL_MS });
    this.#input = input;
  }

  add({ actor, action, subject, message }: AuditDraft): void {
    const nowMs = this.context.clock.nowMs();
    addDeniedRequest(this.#pending, { actor, action, subject, message, count: 1, firstAtMs: nowMs, lastAtMs: nowMs });
  }

  protected override async reconcile(): Promise<NextRunMs> {
    await this.flush();
    return FLUSH_INTERVAL_MS;
  }

  /** Writes the pending entries. On failure, keeps them for the next attempt and rejects. */
  override async flush(): Promise<void> {
    const deniedRequests = [...this.#pending.values()].flatMap((byActor) => [...byActor.values()]);
    if (deniedRequests.length === 0) return;
    this.#pending = new Map();
    const { store, epoch } = this.#input;
    try {
      await store.auditDeniedRequests(epoch, deniedRequests);
    } catch (error) {
      for (const deniedRequest of deniedRequests) addDeniedRequest(this.#pending, deniedRequest);
      throw error;
    }
  }
}
