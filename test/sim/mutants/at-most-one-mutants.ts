// Defines mutants (deliberate bugs) for services that must never run twice. Each breaks one of their rules in
// docs/internals.md.

import type { Mutant } from "./mutant.ts";

const PARTITION_FAULTS = ["node cut from coordinator", "node isolated", "node clogged", "coordinator killed"] as const;

export const AT_MOST_ONE_MUTANTS: readonly Mutant[] = [
  {
    name: "an at-most-one task is replaced as soon as its node is lost",
    in: "safeReplacementDelayMs",
    find: "return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_MARGIN_MS;",
    replace: "return 0;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "the replacement delay omits the predecessor's stop grace period",
    in: "safeReplacementDelayMs",
    find: "return (leaseMs + template.container.stopGraceMs) * (1 + 2 * CLOCK_RATE_ERROR) + KILL_MARGIN_MS;",
    replace: "return leaseMs * (1 + 2 * CLOCK_RATE_ERROR);",
    faults: PARTITION_FAULTS,
  },
  {
    name: "a renewal extends task leases before its assignments are stored",
    in: "confirmLease",
    find: "const hasRequiredVersion = ({ requiredVersion }: PendingRenewal): boolean => storedVersion !== undefined && compareDocumentVersions(requiredVersion, storedVersion) <= 0;",
    replace: "const hasRequiredVersion = (_: PendingRenewal): boolean => storedVersion !== undefined;",
    faults: [...PARTITION_FAULTS, "agent's disk slow"],
  },
  {
    name: "a renewal does not require the current assignments",
    in: "NodeSession.#renewLease",
    find: "...(assignmentsVersion === undefined ? {} : { assignmentsVersion })",
    replace: "assignmentsVersion: { epoch: 0, generation: 0 }",
    faults: [...PARTITION_FAULTS, "agent's disk slow"],
  },
  {
    name: "a task's lease starts at the renewal, not at the heartbeat",
    in: "applyRenewal",
    find: "const renewals = requiredVersion === undefined ? [] : [{ sentMs, requiredVersion }];",
    replace:
      "const renewals = requiredVersion === undefined ? [] : [{ sentMs: (lease.sendTimesBySeq.get(lease.nextSeq - 1) ?? sentMs) + 8_000, requiredVersion }];",
    faults: PARTITION_FAULTS,
  },
  {
    name: "a restarted agent has full leases for its tasks",
    in: "LeaseStore.load",
    find: "initialLease(endsBootMs, confirmedBootMs));",
    replace: "initialLease(endsBootMs, clock.bootMs() + 60_000));",
    faults: ["agent killed", "node isolated", "host loses power"],
  },
  {
    name: "a task keeps running after its lease expires",
    in: "planLeaseExpiryStops",
    find: "if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > 0) return [];",
    replace: "if (leaseMs === undefined || input.leaseLeftMs(leaseMs) > -3_600_000) return [];",
    faults: ["node isolated", "node cut from coordinator"],
  },
  {
    name: "the stop of a task whose lease expired is delayed",
    in: "planLeaseExpiryStops",
    find: ".filter((container) => isUp(container) && !input.stoppingContainerIds.has(container.id))",
    replace:
      ".filter((container) => isUp(container) && !input.stoppingContainerIds.has(container.id) && input.nowMs % 5_000 < 1)",
    faults: ["node isolated", "node cut from coordinator"],
  },
  {
    name: "a task is started without a lease",
    in: "leaseWaitReason",
    find: "if (input.leaseLeftMs(leaseMs) <= START_MARGIN_MS)",
    replace: "if (leaseMs === 0)",
    faults: ["node isolated", "node cut from coordinator", "container dies", "agent killed"],
  },
  {
    name: "a replacement is placed before the end of its predecessor is committed",
    in: "ClusterView.mayStillRun",
    find: "if (world.routesGeneration < stopGeneration) return true;",
    replace: "",
    faults: [...PARTITION_FAULTS, "coordinator's disk slow"],
  },
  {
    name: "a lost node's task counts as stopped",
    in: "ClusterView.mayStillRun",
    find: "if (!hasTaskLease(world, task)) return !isOnLostNode(world, task);",
    replace: "if (isOnLostNode(world, task)) return false;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "an at-most-one task is placed while another task of its slot may run",
    in: "PlanBuilder.#findConflictingTask",
    find: 'if (task.slot === 0 || template.onLeaseLost !== "stop") return undefined;',
    replace: "if (task.slot >= 0) return undefined;",
    faults: PARTITION_FAULTS,
  },
  {
    name: "a task with a lease gets no cgroup that the watchdog watches",
    in: "Reconciler.#withCgroup",
    find: "if (task.leaseMs === undefined) return request;",
    replace: "if (task.leaseMs !== 0) return request;",
    faults: ["agent paused for a whole lease"],
  },
  {
    name: "the watchdog's deadline is too late",
    in: "nextDeadlines",
    find: "Math.floor(confirmedBootMs + leaseMs + container.stopGraceMs)",
    replace: "Math.floor(confirmedBootMs + 2 * leaseMs + container.stopGraceMs)",
    faults: ["agent paused for a whole lease"],
  },
  {
    name: "the watchdog's deadline omits the stop grace period and half of the lease",
    in: "nextDeadlines",
    find: "Math.floor(confirmedBootMs + leaseMs + container.stopGraceMs)",
    replace: "Math.floor(confirmedBootMs + leaseMs / 2)",
    faults: ["node isolated for a whole lease"],
  },
  {
    name: "a node that returns thaws the cgroup of a task that was replaced",
    in: "nextDeadlines",
    find: 'if (leaseMs === undefined || (desired !== "running" && !deadlines.has(taskId))) continue;',
    replace: "if (leaseMs === undefined) continue;",
    faults: ["start completes late"],
  },
  {
    name: "a fencing token does not rise within an epoch",
    in: "fencingToken",
    find: "String(revision).padStart",
    replace: "String(0).padStart",
    faults: PARTITION_FAULTS,
  },
  {
    name: "a volume is used on its new node while a task with a lease still uses the old data",
    in: "blocksPlacement",
    find: "usesStaleVolumeData(usage, old, request) ||",
    replace: "",
    actions: ["lose node"],
  },
  {
    name: "a node's silence is overcounted when the coordinator stalls",
    in: "unresponsiveMsOf",
    find: "Math.max(0, Math.min(bootMs, lastTickMs + tickIntervalMs) - receivedMs)",
    replace: "(Math.min(bootMs, lastTickMs + tickIntervalMs) - receivedMs) * 4",
    faults: PARTITION_FAULTS,
  },
  {
    name: "the failover delay for a lost node is ignored",
    in: "failoverDelayReason",
    find: "if (replaceAfterMs === undefined || nodeId === undefined || view.isUnresponsiveFor(nodeId, replaceAfterMs))",
    replace: "if (nodeId !== undefined)",
    faults: PARTITION_FAULTS,
  },
];
