// Lists the mutants about edge nodes: their way back, their leases, and that they delay nobody.

import type { Mutant } from "./mutant.ts";

const MUTANTS: readonly Mutant[] = [
  {
    name: "a gateway is removed although edge nodes have only heard of another one",
    invariant: "L1",
    in: "checkGatewayIsNotNeeded",
    find: "!others.some((other) => hasReached(state, edgeNode, other))",
    replace: "others.length === 0",
    faults: ["site cut off"],
  },
  {
    name: "a gateway that gets its former address again counts as reached at once",
    invariant: "L1",
    in: "hasReached",
    find: "endpoint.serial === gatewaySerial &&",
    replace: "",
    faults: ["site cut off", "uplink flaps", "agent's disk slow", "node cut one way"],
  },
  {
    name: "an edge node is lost one lease after its last heartbeat",
    invariant: "E1",
    in: "edgeLostAfterMs",
    find: "return leaseMs + heartbeatIntervalMsOf(leaseMs) + EDGE_RECONNECT_MS;",
    replace: "return leaseMs;",
    faults: ["uplink flaps"],
  },
  {
    name: "an edge node is probed only once",
    invariant: "E1",
    in: "isProbeDue",
    find: "return bootMs - (lease.probedAtMs ?? 0) >= EDGE_PROBE_INTERVAL_MS;",
    replace: "return false;",
    faults: ["uplink flaps"],
  },
  {
    name: "an edge node is probed through only two gateways",
    invariant: "E1",
    in: "Sessions.probeThrough",
    find: "isEdgeNode(connection.node) ? Infinity : MAX_INDIRECT_PROBES",
    replace: "MAX_INDIRECT_PROBES",
    faults: ["uplink flaps", "site cut off"],
  },
  {
    name: "a shorter lease counts at the next heartbeat",
    invariant: "S4",
    in: "heartbeatReceived",
    find: "Math.max(leaseMsOf(node), remainingMs)",
    replace: "leaseMsOf(node)",
    faults: ["uplink flaps", "site cut off"],
  },
  {
    name: "a starting coordinator ignores a former, longer lease",
    in: "initialLease",
    find: "const durationMs = longestLeaseMsOf(node);",
    replace: "const durationMs = leaseMsOf(node);",
    test: { file: "test/core/lease/edge-leases.test.ts", title: "lets the longest one run out" },
  },
  {
    name: "silent edge nodes suspend failover",
    invariant: "E3",
    in: "holdsForMost",
    find: "if (deadNodeIds.has(node.id) || isEdgeNode(node)) continue;",
    replace: "if (deadNodeIds.has(node.id)) continue;",
    faults: ["site cut off"],
  },
  {
    name: "a stop waits for the routes of every site",
    invariant: "E3",
    in: "nodesAroundTasks",
    find: "edge === undefined || sites.has(edge.site)",
    replace: "true",
    faults: ["uplink flaps"],
  },
  {
    name: "a task on a lost edge node is replaced although it fits nowhere",
    invariant: "E2",
    in: "staysOnEdgeNode",
    find: "return reason !== undefined;",
    replace: "return false;",
    faults: ["site cut off"],
  },
  {
    name: "the first edge node that returns gets the tasks of the others",
    invariant: "E2",
    in: "nodesSharingOutage",
    find: "steadyMs < STEADY_CONTACT_MS ||",
    replace: "",
    faults: ["site cut off"],
  },
];

export const SITE_MUTANTS: readonly Mutant[] = MUTANTS.map((mutant) => ({ ...mutant, isAboutSites: true }));
