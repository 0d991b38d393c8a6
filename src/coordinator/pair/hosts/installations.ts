// Finds out which builds of davit the primary coordinator and its standby run, by asking the agents on their machines.
// `davit upgrade` reaches only one of the two machines, and uses the result to plan the upgrade of the other machine.

import type { MemberView } from "#contract/cluster/standby.ts";
import type { Node } from "#core/model/records.ts";
import type { World } from "#core/model/world.ts";
import type { PairRecord } from "#core/pair/pair-record.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { DEBIAN_BINARY_PATH } from "#ssh/base/paths.ts";
import { scriptArgv } from "#ssh/base/script.ts";
import inspectScript from "./inspect-member.sh" with { type: "text" };

/** The script hashes a binary of 120 MB, which is slow on a busy host. */
const INSPECT_TIMEOUT_MS = 60_000;

export async function inspectMembers(
  pairRecord: PairRecord | undefined,
  { state, presence }: World,
  commands: (node: Node) => HostCommands,
): Promise<readonly MemberView[]> {
  if (pairRecord === undefined) return [];
  const members = (["primary", "standby"] as const).map(async (role): Promise<MemberView> => {
    const nodeId = pairRecord[role];
    const node = state.node.get(nodeId);
    const installation = node && presence.get(nodeId) !== "lost" ? await inspect(commands(node)) : undefined;
    return { role, nodeId, node: node?.name ?? nodeId, ...(installation && { installation }) };
  });
  return await Promise.all(members);
}

async function inspect(shell: HostCommands): Promise<MemberView["installation"]> {
  const argv = scriptArgv("davit-member", inspectScript, DEBIAN_BINARY_PATH);
  const result = await shell.exec(argv, { timeoutMs: INSPECT_TIMEOUT_MS }).catch(() => undefined);
  if (result?.exitCode !== 0) return undefined;
  const [sha256 = "", version = "", origin] = result.stdout.split("\n");
  return { sha256, version, isPackaged: origin === "package" };
}
