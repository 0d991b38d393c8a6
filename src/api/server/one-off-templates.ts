// Holds the specifications (templates) of `davit run` containers. A WebSocket request has no body, so the CLI sends the
// template in a separate request before it connects. Templates stay in memory only, so nothing is left behind if the
// CLI is killed between the two requests.

import { randomUUID } from "node:crypto";
import { DavitError } from "#core/base/errors.ts";
import { jsonBytes } from "#core/base/sizes.ts";
import type { OneOffTemplate } from "#core/commands/stacks/one-off.ts";
import type { Clock } from "#ports/clock.ts";
import type { Actor } from "./context.ts";
import { MAX_BUFFERED_BODY_BYTES, PerCallerLimit } from "./limits.ts";

/**
 * How long a template is kept. The CLI connects right after it sends the template, so the time only has to allow for a
 * slow connection.
 */
const LIFETIME_MS = 60_000;
/** The number of stored templates is limited, because each may contain several megabytes of config files. */
const MAX_TEMPLATES = 32;
/** Each template counts as at least this much, so that one caller can store only half of MAX_TEMPLATES. */
const MIN_TEMPLATE_BYTES = MAX_BUFFERED_BODY_BYTES / (MAX_TEMPLATES / 2);

export class OneOffTemplates {
  readonly #clock: Pick<Clock, "after">;
  readonly #byId = new Map<string, { readonly template: OneOffTemplate; readonly release: () => void }>();
  readonly #memoryLimit = new PerCallerLimit(
    MAX_BUFFERED_BODY_BYTES,
    (name) =>
      new DavitError("too_many", `cannot run a container: too many others of '${name}' are about to start`, {
        hint: "try again in a minute",
      }),
  );

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /** Returns the template's ID. Throws `unavailable` or `too_many` if too many are waiting. */
  add(actor: Actor, template: OneOffTemplate): string {
    if (this.#byId.size >= MAX_TEMPLATES)
      throw new DavitError("unavailable", `cannot run a container: ${MAX_TEMPLATES} others are about to start`, {
        hint: "try again in a minute",
      });
    const id = randomUUID();
    const release = this.#memoryLimit.acquire(actor, Math.max(jsonBytes(template), MIN_TEMPLATE_BYTES));
    this.#byId.set(id, { template, release });
    this.#clock.after(LIFETIME_MS, () => (this.#byId.delete(id), release()));
    return id;
  }

  /** Throws `not_found`. */
  get(id: string, serviceName: string): OneOffTemplate {
    const template = this.#byId.get(id)?.template;
    if (template?.stack.services[0]?.name !== serviceName)
      throw new DavitError("not_found", `the coordinator no longer has the specification of ${serviceName}`, {
        hint: "run the command again",
      });
    return template;
  }

  /** Uses a template up. Throws `not_found`. */
  consume(id: string, serviceName: string): void {
    this.get(id, serviceName);
    this.#byId.get(id)?.release();
    this.#byId.delete(id);
  }
}
