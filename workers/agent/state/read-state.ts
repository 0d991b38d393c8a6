// Reads the agent's JSON state files. The agent writes them atomically, so an unreadable file was damaged by something
// else. The agent then refuses to start, and its error names the file and the fix.

import { DavitError } from "#core/base/errors.ts";
import type { AgentDisk } from "../os/disk.ts";

/**
 * Returns the parsed contents of a durable file, or undefined if it does not exist. Throws `storage_failed` if it is
 * damaged.
 */
export async function readState(disk: AgentDisk, name: string): Promise<unknown> {
  const text = await disk.read(name);
  if (text === undefined) return undefined;
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new DavitError("storage_failed", `cannot read ${name}: the file is damaged`, {
      cause,
      hint: `move that file and 'work.json' out of the agent's state directory, then restart davit-agent. Running containers are kept, and the coordinator sends the rest again`,
    });
  }
}
