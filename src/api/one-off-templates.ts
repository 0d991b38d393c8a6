// Holds the specifications that `davit run` sends before it connects, because a WebSocket request has no body. They
// stay in memory only, so a command line that is killed between its two requests leaves nothing behind.

import { randomUUID } from "node:crypto";
import type { OneOffTemplate } from "../core/commands/one-off.ts";
import { DavitError } from "../core/model/errors.ts";
import type { Clock } from "../ports/clock.ts";

/** The command line connects at once, so this only has to cover a slow connection. */
const LIFETIME_MS = 60_000;
/** A template may have several megabytes of config files. */
const MAX_TEMPLATES = 32;

export class OneOffTemplates {
  readonly #clock: Pick<Clock, "after">;
  readonly #byId = new Map<string, OneOffTemplate>();

  constructor(clock: Pick<Clock, "after">) {
    this.#clock = clock;
  }

  /** Returns the template's ID. Throws `unavailable` if too many are waiting. */
  add(template: OneOffTemplate): string {
    if (this.#byId.size >= MAX_TEMPLATES)
      throw new DavitError("unavailable", `cannot run a container: ${MAX_TEMPLATES} others are about to start`, {
        hint: "try again in a minute",
      });
    const id = randomUUID();
    this.#byId.set(id, template);
    this.#clock.after(LIFETIME_MS, () => this.#byId.delete(id));
    return id;
  }

  /** Returns a template once. Throws `not_found`. */
  take(id: string, serviceName: string): OneOffTemplate {
    const template = this.#byId.get(id);
    if (template?.stack.services[0]?.name !== serviceName)
      throw new DavitError("not_found", `the coordinator no longer has the specification of ${serviceName}`, {
        hint: "run the command again",
      });
    this.#byId.delete(id);
    return template;
  }
}
