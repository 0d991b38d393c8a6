// Defines a test fixture: the real agent session, connected to the real coordinator session with real keys.

import type { EpochHistory } from "#core/model/nodes/lease.ts";
import type { AgentWorld } from "../agent-world.ts";
import { agentWith, CoordinatorSide, createKeys } from "../coordinator-side.ts";

export const CHAIN: EpochHistory = [
  { epoch: 1, nonce: "a" },
  { epoch: 2, nonce: "b" },
];

export const keys = await createKeys();

export async function connected(chain = CHAIN): Promise<{
  world: AgentWorld;
  side: CoordinatorSide;
  link: ReturnType<CoordinatorSide["connect"]>["link"];
  session: Awaited<ReturnType<CoordinatorSide["connect"]>["opening"]>;
}> {
  const world = await agentWith(keys).start();
  const side = new CoordinatorSide(keys, chain, world.clock);
  const { link, opening } = side.connect(world);
  const session = await opening;
  return { world, side, link, session };
}
