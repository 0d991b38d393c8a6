// Lists the mutants: bugs that this or other projects have had, each as one text replacement in one function. They are
// applied only when the simulator loads the source, never in a build. A mutant that no longer matches the source is an
// error, so that none is lost silently.

import { AT_MOST_ONE_MUTANTS } from "./at-most-one-mutants.ts";
import { BACKUP_MUTANTS } from "./backup-mutants.ts";
import { JOB_MUTANTS } from "./job-mutants.ts";
import { MOVE_MUTANTS } from "./move-mutants.ts";
import type { Mutant } from "./mutant.ts";
import { PAIR_MUTANTS } from "./pair-mutants.ts";
import { ROUTE_MUTANTS } from "./route-mutants.ts";
import { SITE_MUTANTS } from "./site-mutants.ts";
import { STACK_MUTANTS } from "./stack-mutants.ts";
import { TRIAL_MUTANTS } from "./trial-mutants.ts";
import { UNDO_MUTANTS } from "./undo-mutants.ts";
import { UNSIMULATED_MUTANTS } from "./unsimulated-mutants.ts";
import { VOLUME_MUTANTS } from "./volume-mutants.ts";

const NODE_LOSS = ["host loses power", "node isolated", "node cut from coordinator", "node clogged"] as const;

const LEASES: readonly Mutant[] = [
  {
    name: "the agent's lease starts at the renewal, not at the heartbeat that it answers",
    invariant: "S4",
    in: "applyRenewal",
    find: "return { ...lease, pendingRenewals, lastAcknowledgedSeq: seq, endsBootMs: Math.max(lease.endsBootMs, sentMs + leaseMs) };",
    replace:
      "return { ...lease, pendingRenewals, lastAcknowledgedSeq: seq, endsBootMs: Math.max(lease.endsBootMs, (lease.sendTimesBySeq.get(lease.nextSeq - 1) ?? sentMs) + leaseMs + 3_000) };",
    faults: NODE_LOSS,
  },
  {
    name: "receiving any frame renews the lease",
    invariant: "S4",
    in: "AgentSession.#receive",
    find: 'if (frame.type === "leaseRenewal") return this.#handleLeaseRenewal(frame);',
    replace:
      'if (this.#isOpen) this.#shared.lease.renew(this.#shared.lease.recordHeartbeat(), 6_000);\n    if (frame.type === "leaseRenewal") return this.#handleLeaseRenewal(frame);',
    faults: ["node cut one way", "node clogged", "slow network"],
    commands: ["image", "scale"],
    services: "many replicas",
  },
  {
    name: "sending a heartbeat renews the lease",
    invariant: "S4",
    in: "AgentSession.#heartbeat",
    find: 'this.#stream.send({ type: "heartbeat", seq });',
    replace: 'this.#shared.lease.renew(seq, 6_000);\n    this.#stream.send({ type: "heartbeat", seq });',
    faults: ["node cut one way", "node isolated"],
  },
  {
    name: "a restarted agent begins with a full lease",
    invariant: "S4",
    in: "LeaseStore.load",
    find: "initialLease(endsBootMs, confirmedBootMs));",
    replace: "initialLease(endsBootMs + clock.bootMs() + 60_000, confirmedBootMs));",
    faults: ["agent killed", "node isolated", "host loses power"],
  },
  {
    name: "one missed heartbeat marks a node as lost",
    invariant: "S20",
    in: "presenceOf",
    find: "if (unresponsiveMs < lease.durationMs) return lease.isConnected",
    replace: "if (unresponsiveMs < 2_200) return lease.isConnected",
    faults: ["slow network", "lossy network", "node clogged"],
  },
  {
    name: "one dropped connection marks a node as lost",
    invariant: "S20",
    in: "presenceOf",
    find: "if (unresponsiveMs < lease.durationMs) return lease.isConnected",
    replace: "if (lease.isConnected && unresponsiveMs < lease.durationMs) return lease.isConnected",
    faults: ["agent killed", "agent restarted", "node cut from coordinator"],
  },
  {
    name: "failover continues while more than half of the nodes are silent",
    invariant: "S20",
    in: "holdsForMost",
    find: "return count * 2 > totalCount;",
    replace: "return count > totalCount;",
    faults: ["coordinator isolated", "node isolated"],
  },
  {
    name: "no node gets a full lease when failover is resumed",
    invariant: "S20",
    in: "tickLeases",
    find: "previousTable.failoverSuspended && !failoverSuspended",
    replace: "false",
    faults: ["coordinator isolated", "node isolated", "host loses power"],
  },
  {
    // The stall also counts as the coordinator's own delay, which hides the bug in nearly all simulations.
    name: "a stalled coordinator renews all leases but one",
    in: "tickLeases",
    find: "restartLeases(holders, nodes, deadNodeIds, bootMs, () => true);",
    replace: "restartLeases(holders.slice(1), nodes, deadNodeIds, bootMs, () => true);",
    test: { file: "test/core/lease/leases.test.ts", title: "every node's lease starts again" },
  },
  {
    name: "the coordinator's own delay counts against a node",
    invariant: "S20",
    in: "countedSilenceMs",
    find: "bootMs - renewedAtMs - ownDelayMs",
    replace: "bootMs - renewedAtMs",
    faults: ["coordinator paused", "node isolated", "agent killed"],
  },
  {
    name: "a starting coordinator marks a node as lost",
    invariant: "S20",
    in: "startLeases",
    find: "for (const node of holders) nodes.set(node.id, initialLease(node, bootMs));",
    replace:
      "for (const node of holders) nodes.set(node.id, initialLease(node, nodes.size === 0 ? bootMs - 10_000 : bootMs));",
    faults: ["coordinator killed", "coordinator loses power", "node isolated"],
  },
];

const TRUST: readonly Mutant[] = [
  {
    name: "the epochs of two sessions are checked concurrently",
    invariant: "S2",
    in: "EpochStore.accept",
    find: "this.#queue.run(() => this.#accept(newEpoch, history));",
    replace: "this.#accept(newEpoch, history);",
    faults: ["host suspended", "agent paused", "coordinator killed", "agent's disk slow"],
  },
  {
    name: "the assignments of two sessions are written concurrently",
    in: "AssignmentStore.receive",
    find: "this.#queue.run(() => this.#receive(delta));",
    replace: "this.#receive(delta);",
    test: { file: "test/agent/session/session-order.test.ts", title: "when two coordinator sessions overlap" },
  },
  {
    name: "an agent accepts any epoch chain",
    invariant: "S2",
    in: "EpochStore.#accept",
    find: "if (newest !== undefined && !history.some((epoch) => isSameEpoch(epoch, newest))) {",
    replace: "if (newest !== undefined && history.length === 0) {",
    faults: ["an old coordinator returns", "node isolated", "coordinator killed"],
  },
  {
    name: "a replayed opening frame opens another session",
    invariant: "S18",
    in: "checkHandshakeToken",
    find: 'checkClaims(claims, { audience: nodeId, scope: "agent:work", challenge });',
    replace: 'checkClaims(claims, { audience: nodeId, scope: "agent:work" });',
    faults: ["a stranger connects"],
  },
  {
    name: "assignments take effect before they are on disk",
    invariant: "S5",
    in: "AssignmentStore.#receive",
    find: "await this.#persist(version, sections, knownStatuses); this.#setState(version, sections, knownStatuses);",
    replace:
      "this.#setState(version, sections, knownStatuses);\n    await this.#persist(version, sections, knownStatuses);",
    faults: ["agent killed", "agent's disk slow", "host loses power", "container dies"],
  },
  {
    name: "the state in memory changes before the commit is on disk",
    invariant: "S5",
    in: "CommitQueue.#write",
    find: "const preconditions = preconditionsForStore(requests);",
    replace:
      "applyChanges(this.#state, changes);\n      this.#revision += 1;\n      for (const listener of this.#listeners) listener(changes, this.#revision, []);\n      const preconditions = preconditionsForStore(requests);",
    faults: ["coordinator killed", "coordinator's disk slow", "coordinator loses power"],
  },
  {
    name: "a change is acknowledged before it is on disk",
    invariant: "S5",
    in: "CommitQueue.#write",
    find: "const preconditions = preconditionsForStore(requests);",
    replace:
      "for (const entry of prepared) entry.resolve({ result: entry.request.result, revision: this.#revision + 1, events: [] });\n      const preconditions = preconditionsForStore(requests);",
    faults: ["coordinator killed", "coordinator's disk slow"],
  },
  {
    name: "a coordinator starts without a new epoch",
    invariant: "L1",
    in: "beginEpoch",
    find: "const next = { epoch: newest + 1, nonce",
    replace: "const next = { epoch: newest, nonce",
  },
];

const PLANS: readonly Mutant[] = [
  {
    name: "a service is not planned again when the status of its task changes",
    invariant: "L3",
    in: "UpToDateServices.trackChanges",
    find: 'this.#upToDate.delete(this.#serviceIdByTask.get(id) ?? ""); break;',
    replace: "break;",
  },
  {
    name: "a service is not planned again when its node becomes silent",
    invariant: "L3",
    in: "UpToDateServices.#invalidateNodes",
    find: "#invalidateNodes(ids: readonly NodeId[]): void {",
    replace: "#invalidateNodes(ids: readonly NodeId[]): void {\n    if (ids.length > 0) return;",
    faults: NODE_LOSS,
  },
  {
    name: "update parallelism ignores the tasks that are already being replaced",
    invariant: "S9",
    in: "planBatch",
    find: "policy.parallelism - progress.updating.length;",
    replace: "policy.parallelism;",
  },
  {
    name: "an update stops healthy tasks regardless of how few remain",
    invariant: "S8",
    in: "BatchBudget.tryConsume",
    find: "(stopsHealthy && this.#remainingStops <= 0)",
    replace: "(stopsHealthy && this.#remainingStops < -99)",
    faults: ["container dies", "node isolated"],
    services: "many replicas",
    commands: ["image"],
  },
  {
    name: "a rollback is rolled back",
    invariant: "S11",
    in: "failureResponse",
    find: "const { service } = snapshot;",
    replace: "const service = { ...snapshot.service, isRollback: false };",
    services: "rollback",
    commands: ["image", "rollback"],
    faults: ["container dies"],
  },
  {
    name: "a rollback returns to the previous version even if it was not stable",
    invariant: "S11",
    in: "lastGoodVersion",
    find: "if (candidate !== undefined && isGoodVersion(service, candidate))",
    replace: "if (candidate !== undefined)",
    services: "rollback",
    commands: ["image", "deploy twice"],
    faults: ["container dies"],
  },
  {
    name: "a failed version gets more tasks",
    invariant: "S11",
    in: "versionFor",
    find: 'if (isPausedByFailure(rollout) && rollout.state === "paused") {',
    replace: 'if (isPausedByFailure(rollout) && rollout.state === "superseded") {',
  },
  {
    name: "task failures do not fail a rollout",
    invariant: "S11",
    in: "handleTaskFailures",
    find: "if (hasFailureAction && failureCount > 0 && failureCount > policy.maxFailureRatio * slotCount) {",
    replace: "if (hasFailureAction && failureCount > 0 && failureCount > policy.maxFailureRatio * slotCount + 1_000) {",
  },
  {
    name: "a volume's writer starts while its predecessor still runs",
    invariant: "S12",
    in: "stopFirstReason",
    find: "find(isWritableVolume)",
    replace: "find(() => false)",
    services: "volume",
    commands: ["image"],
  },
  {
    name: "a pending writer is placed while another one still writes",
    invariant: "S12",
    in: "placeOrWait",
    find: "if (blockingTask !== undefined) builder.setWaitReason(",
    replace: "if (blockingTask !== undefined && record.slot < 0) builder.setWaitReason(",
    services: "volume",
    commands: ["image", "node", "rollback"],
  },
  {
    name: "an immediately reverted change starts a second writer",
    in: "replaceTask",
    find: ": reasonToWait(view, slot.terminating, version.spec.template)",
    replace: ": undefined",
    test: {
      file: "test/core/plan/rollout/stop-first.test.ts",
      title: "returning to the version of a task that still stops",
    },
  },
  {
    name: "a prepared task starts before the old one has stopped",
    invariant: "S12",
    in: "startWhenUnblocked",
    find: "if (predecessor === undefined) {",
    replace: "if (predecessor?.isHealthy !== true) {",
  },
  {
    name: "a task prepared for an abandoned update is not removed",
    invariant: "S12",
    in: "obsoleteReason",
    find: "if (!task.isCurrent) return `version ${specVersion} is not wanted any more`;",
    replace: "",
    services: "many replicas",
    commands: ["image", "rollback"],
  },
  {
    name: "a task is stopped before it is removed from the routes",
    invariant: "S15",
    in: "PlanBuilder.stopGracefully",
    find: 'this.steps.push({ kind: "deregister", taskId: record.id, routesGeneration: nextRoutesGeneration, atMs: nowMs, reason, ...(cause && { cause }), ...(gap && { gap }) });',
    replace: "this.#stop(task, reason);",
  },
  {
    name: "a task with a pinned volume starts on any node",
    invariant: "S12",
    in: "checkVolumes",
    find: "if (nodeIds.length === 0 || nodeIds.includes(node.id)) continue;",
    replace: "if (nodeIds.length >= 0) continue;",
  },
  {
    name: "a lost node's pinned task is replaced on an empty volume",
    invariant: "S12",
    in: "waitsForLostNode",
    find: "if (reason === undefined) return false;",
    replace: 'if (reason !== "") return false;',
    faults: NODE_LOSS,
    services: "volume",
    commands: ["nothing"],
  },
  {
    name: "a draining node still gets tasks",
    invariant: "S13",
    in: "checkAvailability",
    find: 'if (node.availability === "drain") return failure("is draining", "are draining");',
    replace: "",
  },
  {
    name: "placement constraints are ignored",
    invariant: "S13",
    in: "checkConstraints",
    find: "findUnmetConstraint(request.template.placement, node, status);",
    replace: "findUnmetConstraint({ constraints: [] }, node, status);",
  },
  {
    name: "a stopping task no longer counts against its node's resources",
    invariant: "S12",
    in: "hasReleasedResources",
    find: 'return task.desired !== "running" && hasTerminated(state.taskStatus.get(task.id));',
    replace: 'return task.desired !== "running";',
  },
  {
    name: "a task that must move waits for an unhealthy replacement although a newer one is healthy",
    invariant: "L1",
    in: "resolveDuplicates",
    find: "preferredTask !== undefined && !currentTasks.includes(task) && task.record.specVersion !== olderVersion;",
    replace:
      "preferredTask !== undefined && replacementPairs(reachableTasks).length === 0 && !currentTasks.includes(task);",
    services: "rollback",
    commands: ["image", "node"],
  },
  {
    name: "a lost node's tasks are not replaced",
    invariant: "L1",
    in: "planSlot",
    find: "if (predecessor === undefined || !builder.view.failoverSuspended) refill",
    replace: "if (predecessor === undefined) refill",
    faults: ["host loses power"],
  },
  {
    name: "task history is never pruned",
    invariant: "S21",
    in: "pruneHistory",
    find: "index < endedTasks.length - historyLimit",
    replace: "index < endedTasks.length - historyLimit - 20",
  },
];

const AGENTS: readonly Mutant[] = [
  {
    name: "two handshakes with one agent run at the same time",
    in: "Sessions.#openSession",
    find: "() => this.#awaitTurn(connection, ended.promise)",
    replace: "undefined",
    // Usually the next probe connects in time, which hides this bug.
    test: { file: "test/coordinator/sessions/sessions.test.ts", title: "two probes that reach a node at once" },
  },
  {
    name: "an agent starts a task that it should only prepare",
    invariant: "S6",
    in: "mayStartNow",
    find: "if (onlyPrepare !== true) return true;",
    replace: "if (onlyPrepare !== true || after === undefined) return true;",
  },
  {
    name: "an agent starts a task while its predecessor is still stopping",
    invariant: "S12",
    in: "hasExitedAndReleasedPorts",
    find: 'state === "exited"',
    replace: 'state === "running" || state === "exited"',
  },
  {
    name: "an exited container is started again in the same attempt",
    invariant: "S6",
    in: "planExit",
    find: "const { exitInfo } = container;",
    replace:
      "const { exitInfo } = container;\n  if (exitInfo !== undefined) return { run, operations: [startOperation(assignment, container, false)], isConverged: false };",
  },
  {
    name: "containers without an assignment are not removed",
    invariant: "S7",
    in: "planTaskOrRemoval",
    find: "return planRemoval(input, taskId, run, containers);",
    replace: "return planRemoval(input, taskId, run, []);",
    faults: ["host suspended", "agent paused", "node isolated for a whole lease"],
    commands: ["confirm dead", "image", "scale", "deploy"],
  },
  {
    name: "an exit whose event was lost is never noticed",
    invariant: "L1",
    in: "FULL_REFRESH_INTERVAL_MS",
    find: "const FULL_REFRESH_INTERVAL_MS = 60_000;",
    replace: "const FULL_REFRESH_INTERVAL_MS = 86_400_000;",
    faults: ["exit events lost", "container dies"],
  },
  {
    name: "the status report of a newer attempt is ignored",
    invariant: "L1",
    in: "mergeStatus",
    find: "if (reported.attempt !== stored.attempt) return reported.attempt > stored.attempt ? reported : undefined;",
    replace: "if (reported.attempt !== stored.attempt) return undefined;",
  },
  {
    name: "a delta is applied regardless of its base version",
    invariant: "S2",
    in: "applyDelta",
    find: 'if (storedVersion !== undefined && compareDocumentVersions(delta, storedVersion) < 0) return { kind: "stale" }; if (delta.base !== undefined && (storedVersion === undefined || compareDocumentVersions(delta.base, storedVersion) !== 0))',
    replace: "if (storedVersion === undefined && delta.base !== undefined)",
    faults: ["frames come twice", "agent's disk slow"],
  },
  {
    name: "a volume is inspected endlessly after the clock was set back",
    in: "planPrepared",
    find: "run.attemptAtMs > input.nowMs ? { ...run, attemptAtMs: input.nowMs } : run;",
    replace: "run;",
    test: { file: "test/agent/tasks/attempts.test.ts", title: "counts as begun now" },
  },
];

export const MUTANTS: readonly Mutant[] = [
  ...AGENTS,
  ...LEASES,
  ...TRUST,
  ...PLANS,
  ...AT_MOST_ONE_MUTANTS,
  ...TRIAL_MUTANTS,
  ...JOB_MUTANTS,
  ...ROUTE_MUTANTS,
  ...MOVE_MUTANTS,
  ...VOLUME_MUTANTS,
  ...UNSIMULATED_MUTANTS,
  ...PAIR_MUTANTS,
  ...SITE_MUTANTS,
  ...STACK_MUTANTS,
  ...BACKUP_MUTANTS,
  ...UNDO_MUTANTS,
];
