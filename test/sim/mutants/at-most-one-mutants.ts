// Defines mutants (deliberate bugs) for services that must never run twice. Each breaks one of their rules in
// docs/internals.md.

import type { Mutant } from "./mutant.ts";

const PARTITION_FAULTS = ["node cut from coordinator", "node isolated", "node clogged", "coordinator killed"] as const;

export const AT_MOST_ONE_MUTANTS: readonly Mutant[] = [
  {
    name: "a task that must never run twice is replaced when its node is lost",
    in: "goneAfterMs",
    find: "return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_SLACK_MS;",
    replace: "return 0;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "the grace of the one before is not waited for",
    in: "goneAfterMs",
    find: "return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_SLACK_MS;",
    replace: "return leaseMs * (1 + 2 * CLOCK_RATE_ERROR);",
    faults: PARTITION_FAULTS,
  },
  {
    name: "a grant renews leases of tasks whatever work the node has",
    in: "confirmLease",
    find: "const isHeld = ({ work }: Confirmation): boolean => held !== undefined && comparePositions(work, held) <= 0;",
    replace: "const isHeld = (_: Confirmation): boolean => held !== undefined;",
    faults: [...PARTITION_FAULTS, "agent's disk slow"],
  },
  {
    name: "a grant names the work that the node says it has",
    in: "NodeSession.#grant",
    find: "...(work === undefined ? {} : { work })",
    replace: "work: { epoch: 0, generation: 0 }",
    faults: [...PARTITION_FAULTS, "agent's disk slow"],
  },
  {
    name: "the lease of a task counts from the grant",
    in: "takeGrant",
    find: "const granted = work === undefined ? [] : [{ sentMs, work }];",
    replace:
      "const granted = work === undefined ? [] : [{ sentMs: (lease.sent.get(lease.nextSeq - 1) ?? sentMs) + 8_000, work }];",
    faults: PARTITION_FAULTS,
  },
  {
    name: "an agent that restarts has leases for its tasks",
    in: "LeaseKeeper.load",
    find: "startLease(endsBootMs, confirmedBootMs));",
    replace: "startLease(endsBootMs, clock.bootMs() + 60_000));",
    faults: ["agent killed", "node isolated", "host loses power"],
  },
  {
    name: "a task whose lease is over runs on",
    in: "stopsByLease",
    find: "if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > 0) return [];",
    replace: "if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > -3_600_000) return [];",
    faults: ["node isolated", "node cut from coordinator"],
  },
  {
    name: "what hangs for a task holds up the end of its lease",
    in: "stopsByLease",
    find: ".filter((container) => isUp(container) && !input.stopping.has(container.id))",
    replace: ".filter((container) => isUp(container) && !input.stopping.has(container.id) && input.nowMs % 5_000 < 1)",
    faults: ["node isolated", "node cut from coordinator"],
  },
  {
    name: "a task is started without a lease",
    in: "heldByLease",
    find: "if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > START_MARGIN_MS) return undefined;",
    replace: "if (leaseMs !== 0) return undefined;",
    faults: ["node isolated", "node cut from coordinator", "container dies", "agent killed"],
  },
  {
    name: "the next one is placed before the one before is given up durably",
    in: "ClusterView.mayRun",
    find: "if (world.routesGeneration < (task.endsFrom ?? 0)) return true;",
    replace: "",
    faults: [...PARTITION_FAULTS, "coordinator's disk slow"],
  },
  {
    name: "a lost node's task counts as gone",
    in: "ClusterView.mayRun",
    find: "if (!hasOwnLease(world, task)) return !isOnLostNode(world, task);",
    replace: "if (isOnLostNode(world, task)) return false;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "what must never run twice is placed beside another of its slot",
    in: "PlanBuilder.#besideWhom",
    find: 'if (task.slot === 0 || template.onLeaseLost !== "stop") return undefined;',
    replace: "if (task.slot >= 0) return undefined;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "silence goes on counting over a stall of the coordinator",
    in: "silenceOf",
    find: "Math.max(0, Math.min(bootMs, tickedMs + everyMs) - receivedMs)",
    replace: "(Math.min(bootMs, tickedMs + everyMs) - receivedMs) * 4",
    faults: PARTITION_FAULTS,
  },
  {
    name: "nobody has patience with a lost node",
    in: "waitForReturn",
    find: "if (replaceAfterMs === undefined || nodeId === undefined || view.isSilentFor(nodeId, replaceAfterMs))",
    replace: "if (nodeId !== undefined)",
    faults: PARTITION_FAULTS,
  },
];
