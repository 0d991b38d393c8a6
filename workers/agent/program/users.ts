// Creates the host users of sandboxed programs, one for each stack. A user has the same ID on all nodes, so that a
// moved or restored volume stays writable. systemd's dynamic users are not suitable: their IDs can differ between
// nodes, and systemd reuses them.

import { EngineError } from "#ports/container-engine.ts";
import type { RunHostCommand } from "../os/run-command.ts";

/** systemd leaves the IDs from here to 2^31 unused. */
const FIRST_UID = 0x7000_0000;
const UID_COUNT = 0x0ff0_0000;

/** The script that removes a node deletes the users with this prefix. */
const USER_PREFIX = "davit-program-";

/** Returns the user's ID. `stackHash` is the SHA-256 of the stack's name, in hex. */
export async function ensureStackUser(run: RunHostCommand, stackHash: string): Promise<number> {
  const uid = FIRST_UID + (Number.parseInt(stackHash.slice(0, 8), 16) % UID_COUNT);
  const name = `${USER_PREFIX}${uid}`;
  const lookUp = async (): Promise<string> => (await run(["getent", "passwd", name])).stdout;
  if ((await lookUp()) === "") {
    const { exitCode, stderr } = await run(["systemd-sysusers", "--inline", `u ${name} ${uid} ${stackHash}`]);
    if (exitCode !== 0) throw new EngineError("failed", `cannot create the user ${name}: ${stderr.trim()}`);
  }
  // Two stacks with one user could read each other's secrets. The comment field in passwd tells which stack a user
  // belongs to.
  const [, , foundUid, , comment] = (await lookUp()).split(":");
  if (foundUid === String(uid) && comment === stackHash) return uid;
  throw new EngineError(
    "invalid",
    `the user ID ${uid} for this stack's programs is taken on this node: rename the stack`,
  );
}
