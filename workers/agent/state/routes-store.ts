// Stores the last routes (network configuration) that the node received, and their version. The routes are written
// to disk before they are applied, so that a reboot never restores outdated routes. Sections whose name starts with
// "secret/" are kept on tmpfs only.

import { SerialQueue } from "#core/base/serial-queue.ts";
import { isSecretSection, type Routes, type RoutesDelta } from "#core/model/network/routes.ts";
import type { DocumentVersion } from "#core/model/nodes/document-version.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { AgentDisk } from "../os/disk.ts";
import type { ApplyResult } from "./assignment-store.ts";
import { readState } from "./read-state.ts";
import { unpackSections } from "./routes-parts.ts";
import { applyDelta } from "./sections.ts";

export const ROUTES_FILE = "routes.json";
const SECRETS_FILE = "routes-secrets.json";

type Sections = Routes["sections"];
type StoredRoutes = { readonly position: DocumentVersion; readonly sections: Sections };

export class RoutesStore {
  readonly #disk: AgentDisk;
  readonly #hasher: Hasher;
  #version: DocumentVersion | undefined;
  #sections: Sections = {};
  readonly #queue = new SerialQueue();

  private constructor(disk: AgentDisk, hasher: Hasher) {
    this.#disk = disk;
    this.#hasher = hasher;
  }

  /**
   * Loads the routes stored before the agent started. After a reboot the secret sections are missing, and count as not
   * received.
   */
  static async load(disk: AgentDisk, hasher: Hasher): Promise<RoutesStore> {
    const store = new RoutesStore(disk, hasher);
    const stored = (await readState(disk, ROUTES_FILE)) as StoredRoutes | undefined;
    if (stored === undefined) return store;
    const secrets = await disk.readVolatile(SECRETS_FILE);
    store.#version = stored.position;
    store.#sections =
      secrets === undefined ? stored.sections : { ...stored.sections, ...(JSON.parse(secrets) as Sections) };
    return store;
  }

  get version(): DocumentVersion | undefined {
    return this.#version;
  }

  get sections(): Sections {
    return this.#sections;
  }

  get hashes(): Readonly<Record<string, string>> {
    return Object.fromEntries(Object.entries(this.#sections).map(([key, section]) => [key, section.hash]));
  }

  /**
   * Applies a delta and stores the result on disk, or reports that the delta is stale or does not match the stored
   * routes. `packed` holds further sections, as in `RoutesFrame`.
   */
  receive(delta: RoutesDelta, packed = ""): Promise<ApplyResult> {
    // queued, because a superseded session may still be writing and must not overwrite newer routes
    return this.#queue.run(() => this.#receive(delta, packed));
  }

  async #receive(delta: RoutesDelta, packed: string): Promise<ApplyResult> {
    const unpacked = unpackSections(packed, delta.base === undefined ? {} : this.#sections, this.#hasher);
    const result = applyDelta(this.#version, this.#sections, { ...delta, put: { ...delta.put, ...unpacked } });
    if (result.kind !== "applied") return result;
    if (unpacked === undefined) return { kind: "resync" };
    const { version, sections, changed: changedSectionKeys } = result;
    // write the secrets first: after a crash between the two writes, they are simply received again
    if (changedSectionKeys.some(isSecretSection))
      await this.#disk.writeVolatile(SECRETS_FILE, JSON.stringify(pick(sections, isSecretSection)));
    const stored: StoredRoutes = { position: version, sections: pick(sections, (key) => !isSecretSection(key)) };
    await this.#disk.write(ROUTES_FILE, JSON.stringify(stored));
    this.#version = version;
    this.#sections = sections;
    return { kind: "stored", changedSectionKeys };
  }
}

function pick(sections: Sections, predicate: (key: string) => boolean): Sections {
  return Object.fromEntries(Object.entries(sections).filter(([key]) => predicate(key)));
}
