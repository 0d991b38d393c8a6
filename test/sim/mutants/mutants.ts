// Lists the mutants: bugs that this or other projects have had, each as one text replacement in one function. They are
// applied only when the simulator loads the source, never in a build. A mutant that no longer matches the source is an
// error, so that none is lost silently.

import { AT_MOST_ONE_MUTANTS } from "./at-most-one-mutants.ts";
import { JOB_MUTANTS } from "./job-mutants.ts";
import { MOVE_MUTANTS } from "./move-mutants.ts";
import { ROUTE_MUTANTS } from "./route-mutants.ts";
import type { Mutant } from "./mutant.ts";
import { TRIAL_MUTANTS } from "./trial-mutants.ts";

const NODE_LOSS = ["host loses power", "node isolated", "node cut from coordinator", "node clogged"] as const;

const LEASES: readonly Mutant[] = [
  {
    name: "the agent's lease counts from the grant, not from the heartbeat that it answers",
    in: "takeGrant",
    find: "return { ...lease, unconfirmed, grantedSeq: seq, endsBootMs: Math.max(lease.endsBootMs, sentMs + leaseMs) };",
    replace:
      "return { ...lease, unconfirmed, grantedSeq: seq, endsBootMs: Math.max(lease.endsBootMs, (lease.sent.get(lease.nextSeq - 1) ?? sentMs) + leaseMs + 3_000) };",
    faults: NODE_LOSS,
  },
  {
    name: "hearing any frame renews the lease",
    in: "AgentSession.#receive",
    find: 'if (frame.type === "grant") return this.#takeGrant(frame);',
    replace:
      'if (this.#isOpen) this.#shared.lease.granted(this.#shared.lease.heartbeat(), 6_000);\n    if (frame.type === "grant") return this.#takeGrant(frame);',
    faults: ["node cut one way", "node clogged", "slow network"],
  },
  {
    name: "sending a heartbeat renews the lease",
    in: "AgentSession.#heartbeat",
    find: 'this.#stream.send({ type: "beat", seq });',
    replace: 'this.#shared.lease.granted(seq, 6_000);\n    this.#stream.send({ type: "beat", seq });',
    faults: ["node cut one way", "node isolated"],
  },
  {
    name: "an agent that restarts begins with a full lease",
    in: "LeaseKeeper.load",
    find: "startLease(endsBootMs, confirmedBootMs));",
    replace: "startLease(endsBootMs + clock.bootMs() + 60_000, confirmedBootMs));",
    faults: ["agent killed", "node isolated", "host loses power"],
  },
  {
    name: "one missed heartbeat loses a node",
    in: "judge",
    find: "if (silentMs < LEASE_MS) return lease.inContact",
    replace: "if (silentMs < 2_200) return lease.inContact",
    faults: ["slow network", "lossy network", "node clogged"],
  },
  {
    name: "one lost connection loses a node",
    in: "judge",
    find: "if (silentMs < LEASE_MS) return lease.inContact",
    replace: "if (lease.inContact && silentMs < LEASE_MS) return lease.inContact",
    faults: ["agent killed", "agent restarted", "node cut from coordinator"],
  },
  {
    name: "failover goes on while more than half of the nodes are silent",
    in: "areMostSilent",
    find: "return silent * 2 > counted;",
    replace: "return silent > counted;",
    faults: ["coordinator isolated", "node isolated"],
  },
  {
    name: "no node gets a full lease when failover is resumed",
    in: "tickLeases",
    find: "if (before.failoverSuspended && !failoverSuspended) renewSilent(nodes, bootMs);",
    replace: "",
    faults: ["coordinator isolated", "node isolated", "host loses power"],
  },
  {
    // If no lease were renewed, suspended failover would hide the bug.
    name: "a stalled coordinator renews all but one",
    in: "tickLeases",
    find: "nodes.set(id, stalled ? fresh(bootMs) : lease);",
    replace: "nodes.set(id, stalled && nodes.size > 0 ? fresh(bootMs) : lease);",
    faults: ["coordinator paused", "node isolated", "node clogged"],
  },
  {
    name: "a coordinator that starts takes a node for lost",
    in: "startLeases",
    find: "for (const id of nodeIds) nodes.set(id, fresh(bootMs));",
    replace: "for (const id of nodeIds) nodes.set(id, fresh(nodes.size === 0 ? bootMs - 10_000 : bootMs));",
    faults: ["coordinator killed", "coordinator loses power", "node isolated"],
  },
];

const TRUST: readonly Mutant[] = [
  {
    name: "openings are judged side by side",
    in: "EpochKeeper.obey",
    find: "this.#turns.run(() => this.#obey(head, chain));",
    replace: "this.#obey(head, chain);",
    faults: ["host suspended", "agent paused", "coordinator killed", "agent's disk slow"],
  },
  {
    name: "work of two sessions is written side by side",
    in: "HeldWork.receive",
    find: "this.#turns.run(() => this.#receive(delta));",
    replace: "this.#receive(delta);",
    faults: ["agent paused", "host suspended", "agent's disk slow", "node isolated", "coordinator killed"],
  },
  {
    name: "an agent obeys any chain",
    in: "EpochKeeper.#obey",
    find: "if (newest !== undefined && !chain.some((epoch) => isSame(epoch, newest))) {",
    replace: "if (newest !== undefined && chain.length === 0) {",
    faults: ["an old coordinator returns", "node isolated", "coordinator killed"],
  },
  {
    name: "an opening that was recorded opens another session",
    in: "checkOpening",
    find: 'checkClaims(claims, { audience: nodeId, scope: "agent:work", challenge });',
    replace: 'checkClaims(claims, { audience: nodeId, scope: "agent:work" });',
    faults: ["a stranger connects"],
  },
  {
    name: "work is acted on before it is durable",
    in: "HeldWork.#receive",
    find: "await this.#store(position, sections, known);\n    this.#adopt(position, sections, known);",
    replace: "this.#adopt(position, sections, known);\n    await this.#store(position, sections, known);",
    faults: ["agent killed", "agent's disk slow", "host loses power", "container dies"],
  },
  {
    name: "memory changes before the disk has the commit",
    in: "CommitQueue.#write",
    find: "const guards = outerGuards(drafts);",
    replace:
      "applyChanges(this.#state, changes);\n      this.#revision += 1;\n      for (const listener of this.#listeners) listener(changes, this.#revision, []);\n      const guards = outerGuards(drafts);",
    faults: ["coordinator killed", "coordinator's disk slow", "coordinator loses power"],
  },
  {
    name: "a change is acknowledged before the disk has it",
    in: "CommitQueue.#write",
    find: "const guards = outerGuards(drafts);",
    replace:
      "for (const one of ready) one.resolve({ result: one.draft.result, revision: this.#revision + 1, events: [] });\n      const guards = outerGuards(drafts);",
    faults: ["coordinator killed", "coordinator's disk slow"],
  },
  {
    name: "a coordinator starts without a new epoch",
    in: "beginEpoch",
    find: "const next = { epoch: newest + 1, nonce",
    replace: "const next = { epoch: newest, nonce",
  },
];

const PLANS: readonly Mutant[] = [
  {
    name: "a service of which a task's state changed is not planned again",
    in: "UpToDateServices.follow",
    find: 'this.#upToDate.delete(this.#serviceOf.get(id) ?? "");\n          break;',
    replace: "break;",
  },
  {
    name: "a service whose node falls silent is not planned again",
    in: "UpToDateServices.#meet",
    find: "#meet(ids: readonly NodeId[]): void {",
    replace: "#meet(ids: readonly NodeId[]): void {\n    if (ids.length > 0) return;",
    faults: NODE_LOSS,
  },
  {
    name: "parallelism is ignored by a second look",
    in: "planBatch",
    find: "policy.parallelism - progress.changing.length;",
    replace: "policy.parallelism;",
  },
  {
    name: "an update stops healthy tasks however few are left",
    in: "Budget.take",
    find: "(stopsHealthy && this.#stops <= 0)",
    replace: "(stopsHealthy && this.#stops < -99)",
    faults: [...NODE_LOSS, "container dies"],
  },
  {
    name: "a rollback is rolled back",
    in: "endRollout",
    find: 'policy.failureAction === "rollback" && !service.isRollback;',
    replace: 'policy.failureAction === "rollback";',
  },
  {
    name: "a rollback goes to the version before, stable or not",
    in: "lastGoodVersion",
    find: "if (kept?.stable === true) return kept;",
    replace: "if (kept !== undefined) return kept;",
  },
  {
    name: "a failed version gets further tasks",
    in: "versionFor",
    find: 'if (isHalted(rollout) && rollout.state === "paused") {',
    replace: 'if (isHalted(rollout) && rollout.state === "superseded") {',
  },
  {
    name: "failures do not end a rollout",
    in: "planFailures",
    find: "if (canAct && counting > 0 && counting > policy.maxFailureRatio * slotCount) {",
    replace: "if (canAct && counting > 0 && counting > policy.maxFailureRatio * slotCount + 1_000) {",
  },
  {
    name: "a writer of a volume starts beside the one before it",
    in: "needsStopFirst",
    find: 'return template.container.mounts.some((mount) => mount.kind === "volume" && !mount.readOnly);',
    replace: "return template.container.mounts.length < 0;",
  },
  {
    name: "a writer that waited for a node is placed beside one that still writes",
    in: "placeOrHold",
    find: "if (other !== undefined) builder.wait(",
    replace: "if (other !== undefined && record.slot < 0) builder.wait(",
  },
  {
    name: "a change taken back at once starts a second writer",
    in: "change",
    find: ": reasonToWait(view, slot.terminating, version.spec.template)",
    replace: ": undefined",
  },
  {
    name: "a prepared task starts before the old one has stopped",
    in: "startWhenFree",
    find: "if (before === undefined) {",
    replace: "if (before?.isHealthy !== true) {",
  },
  {
    name: "what was prepared for an update that is given up stays",
    in: "whyUseless",
    find: "if (!task.isCurrent) return `version ${specVersion} is not wanted any more`;",
    replace: "",
  },
  {
    name: "a task is stopped before it is out of the routes",
    in: "PlanBuilder.end",
    find: 'this.steps.push({ kind: "withdraw", taskId: record.id, routesGeneration: nextGeneration, atMs: nowMs, why });',
    replace: "this.#stop(task, why);",
  },
  {
    name: "a pinned volume's task starts anywhere",
    in: "hasVolumes",
    find: "if (nodeIds.length === 0 || nodeIds.includes(node.id)) continue;",
    replace: "if (nodeIds.length >= 0) continue;",
  },
  {
    name: "a lost node's pinned task is replaced on an empty volume",
    in: "waitsForLostNode",
    find: "if (reason === undefined) return false;",
    replace: 'if (reason !== "") return false;',
    faults: NODE_LOSS,
  },
  {
    name: "a draining node still gets tasks",
    in: "isAvailable",
    find: 'if (node.availability === "drain") return failure("is draining", "are draining");',
    replace: "",
  },
  {
    name: "constraints are not looked at",
    in: "meetsConstraints",
    find: "constraints.find((constraint) => !meets(constraint, node, status));",
    replace: "constraints.find(() => false);",
  },
  {
    name: "what stops no longer counts on its node",
    in: "isOver",
    find: 'return task.desired !== "running" && isEnded(state.taskStatus.get(task.id));',
    replace: 'return task.desired !== "running";',
  },
  {
    name: "what must move waits for a successor that does not work, though a newer one does",
    in: "resolveDuplicates",
    find: "winner !== undefined && !current.includes(task) && task.record.specVersion !== older;",
    replace: "winner !== undefined && pairs(present).length === 0 && !current.includes(task);",
  },
  {
    name: "a lost node's tasks are not replaced",
    in: "planSlot",
    find: "if (before === undefined || !builder.view.failoverSuspended) refill",
    replace: "if (before === undefined) refill",
    faults: ["host loses power"],
  },
  {
    name: "history is kept for ever",
    in: "pruneHistory",
    find: "at < ended.length - keep",
    replace: "at < ended.length - keep - 20",
  },
];

const AGENTS: readonly Mutant[] = [
  {
    name: "an agent starts what it is only to prepare",
    in: "planAttempt",
    find: "if (!isItsTurn(input, work)) {",
    replace: "if (!isItsTurn(input, work) && run.status.attempt > 99) {",
  },
  {
    name: "an agent starts a task while the one before it still stops",
    in: "isDown",
    find: 'state === "exited"',
    replace: 'state === "running" || state === "exited"',
  },
  {
    name: "an ended container is started again",
    in: "planAttempt",
    find: "if (container.examined === undefined) return { run, operations: [examine(taskId, container)], settled: false };\n      return {",
    replace:
      'if (container.examined !== undefined) return { run, operations: [{ kind: "start", pool: "start", subject: taskSubject(taskId), taskId, containerId: container.id }], settled: false };\n      if (container.examined === undefined) return { run, operations: [examine(taskId, container)], settled: false };\n      return {',
  },
  {
    name: "containers without work are left alone",
    in: "planOne",
    find: "return planRemoval(input, taskId, run, containers);",
    replace: "return planRemoval(input, taskId, run, []);",
    faults: ["host loses power", "node isolated"],
  },
  {
    name: "an exit that nobody told of is never looked for",
    in: "RELOOK_MS",
    find: "const RELOOK_MS = 60_000;",
    replace: "const RELOOK_MS = 86_400_000;",
    faults: ["exit events lost", "container dies"],
  },
  {
    name: "a report that comes late takes a task back",
    in: "mergeStatus",
    find: "if (reported.attempt !== known.attempt) return reported.attempt > known.attempt ? reported : undefined;",
    replace: "if (reported.attempt !== known.attempt) return undefined;",
  },
  {
    name: "a delta of any position is applied to whatever is held",
    in: "takeDelta",
    find: 'if (held !== undefined && comparePositions(delta, held) < 0) return { kind: "stale" };\n  if (delta.base !== undefined && (held === undefined || comparePositions(delta.base, held) !== 0))',
    replace: "if (held === undefined && delta.base !== undefined)",
    faults: ["agent paused", "host suspended", "coordinator killed", "agent's disk slow"],
  },
  {
    name: "a volume is looked for over and over after the clock was set back",
    in: "planCreate",
    find: "run.attemptAtMs > input.nowMs ? { ...run, attemptAtMs: input.nowMs } : run;",
    replace: "run;",
    faults: ["wall clock stepped", "network rules fail", "engine slow", "engine away for long", "container dies"],
  },
];

/** The mutant that takes longest to catch is near the start, so that other workers can run the rest meanwhile. */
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
];
