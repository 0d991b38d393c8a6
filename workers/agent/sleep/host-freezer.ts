// Freezes (pauses) and thaws (resumes) a container by writing to its cgroup. The write takes microseconds, whereas
// `docker unpause` has to start a program. Docker does not know that the container is frozen. A file on tmpfs names
// each frozen cgroup, so that the next agent process can thaw it.

import { mkdirSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { reasonOf } from "#core/base/errors.ts";
import { isMissingFileError, readIfExistsSync } from "#disk/read-file.ts";
import type { Log } from "#ports/log.ts";
import { freezerPathOf, writeFreezer } from "../host/cgroup-freezer.ts";
import type { Freezer, RunningContainer } from "./light-sleep.ts";

/** The code of the TCP state LISTEN in /proc/net/tcp. */
const LISTEN_STATE = "0A";
/** ESTABLISHED, SYN_RECV and CLOSE_WAIT: the client may be waiting for an answer. */
const CLIENT_STATES: ReadonlySet<string> = new Set(["01", "03", "08"]);

export type HostFreezerContext = {
  /** The directory that contains /proc and /sys. */
  readonly root: string;
  readonly runtimeDir: string;
  readonly log: Log;
  readonly watchConnections: Freezer["watchConnections"];
};

export class HostFreezer implements Freezer {
  readonly watchConnections: Freezer["watchConnections"];
  readonly #root: string;
  readonly #folder: string;
  readonly #log: Log;

  constructor({ root, runtimeDir, log, watchConnections }: HostFreezerContext) {
    this.watchConnections = watchConnections;
    this.#root = root;
    this.#folder = `${runtimeDir}/frozen`;
    this.#log = log;
  }

  hasClients({ pid }: RunningContainer): boolean {
    const tables = ["tcp", "tcp6"].map((name) => readIfExistsSync(`${this.#root}/proc/${pid}/net/${name}`) ?? "");
    const sockets = [...tables.join("\n").matchAll(/^ *\d+: \w+:(\w{4}) \w+:\w{4} (\w\w) /gm)];
    const ports = new Set(sockets.filter(([, , state]) => state === LISTEN_STATE).map(([, port]) => port));
    return sockets.some(([, port, state = ""]) => ports.has(port) && CLIENT_STATES.has(state));
  }

  freeze({ id, pid }: RunningContainer): void {
    const path = freezerPathOf(this.#root, id, pid);
    mkdirSync(this.#folder, { recursive: true });
    writeFileSync(`${this.#folder}/${id}`, path);
    writeFreezer(path, true);
  }

  thaw({ id }: Pick<RunningContainer, "id">): void {
    const record = `${this.#folder}/${id}`;
    try {
      const path = readIfExistsSync(record) ?? "";
      if (path !== "") writeFreezer(path, false);
    } catch (error) {
      if (!isMissingFileError(error))
        return this.#log.error("cannot thaw a container", { container: id, reason: reasonOf(error) });
    }
    rmSync(record, { force: true });
  }

  thawLeftovers(): void {
    mkdirSync(this.#folder, { recursive: true });
    for (const id of readdirSync(this.#folder)) this.thaw({ id });
  }
}
