// Builds the routes: the network configuration that the nodes receive. The routes are divided into sections, each with
// a hash. A section is rebuilt only if its records have changed, so changing one service of a thousand rebuilds only
// that service's sections.

import { asId, type NodeId, type ServiceId, type TaskId } from "#core/base/ids.ts";
import { describeSize, jsonBytes } from "#core/base/sizes.ts";
import { DASHBOARD_SERVICE_ID, dashboardOf } from "#core/facts/access/dashboard.ts";
import { dataRollbacksOf, isInterrupting } from "#core/facts/cluster/data-rollbacks.ts";
import { isStoredAsLost } from "#core/facts/nodes/nodes.ts";
import { isEdgeNode, siteOf } from "#core/facts/nodes/sites.ts";
import type { IngressRoutes, Routes, RoutesSection } from "#core/model/network/routes.ts";
import type { Change, Node, Service, Task } from "#core/model/records.ts";
import type { State } from "#core/model/world.ts";
import { MAX_SECTION_BYTES } from "#core/protocol/frames.ts";
import {
  MESH_SECTION_KEY,
  buildMeshSection,
  buildNetworkSection,
  networkSectionKey,
} from "#core/routes/cluster-routes.ts";
import {
  CHALLENGE_SECTION_KEY,
  buildCertificateSection,
  certificateSectionKey,
  buildChallengeSection,
  buildDashboardSection,
  buildIngressSection,
  ingressSectionKey,
} from "#core/routes/ingress-routes.ts";
import { buildMissingServiceSections } from "#core/routes/missing-service-routes.ts";
import { buildServiceSection, serviceSectionKey } from "#core/routes/service-routes.ts";
import { sharesOfSite } from "#core/routes/site-routes.ts";
import type { Hasher } from "#ports/hasher.ts";
import type { Log } from "#ports/log.ts";

type Section = Routes["sections"][string];
type TaskPlacement = { readonly serviceId: ServiceId; readonly nodeId: NodeId | undefined };

export class RoutesBuilder {
  readonly #hasher: Hasher;
  readonly #placements = new Map<string, TaskPlacement>();
  readonly #tasksByService = new Map<string, Set<string>>();
  /** IDs of the services whose sections must be rebuilt. */
  readonly #dirtyServices = new Set<string>();
  readonly #dirtyCertificates = new Set<string>();
  readonly #decrypt: (encrypted: string) => string;
  readonly #lostNodes = new Set<string>();
  readonly #log: Log | undefined;
  /** The reasons why ingress routes are not sent, keyed by service ID. */
  readonly #oversizedIngressErrors = new Map<string, string>();
  #missingServiceKeys: readonly string[] = [];
  #stacksWithLeaving: ReadonlySet<string | undefined> = new Set();
  #interruptedStacks: ReadonlySet<string | undefined>;
  #dashboardHost: string | undefined;
  #confinementKey: string;
  #isDashboardDirty = true;
  #isMeshDirty = true;
  #areNetworksDirty = true;
  #sections: Record<string, Section> = {};
  /** The sections of each edge site. They are selected again after each change that can affect them. */
  readonly #sectionsBySite = new Map<string, Routes["sections"]>();
  readonly #withoutPorts = new WeakMap<Section, Section>();

  /** `decrypt` decrypts values that are stored encrypted. */
  constructor(hasher: Hasher, state: State, decrypt: (encrypted: string) => string, log?: Log) {
    this.#log = log;
    this.#hasher = hasher;
    this.#decrypt = decrypt;
    this.#confinementKey = confinementKeyOf(state);
    this.#interruptedStacks = interruptedStacksOf(state);
    for (const id of state.certificate.keys()) this.#dirtyCertificates.add(id);
    for (const task of state.task.values()) this.#addTask(task);
    for (const id of state.service.keys()) this.#dirtyServices.add(id);
    for (const id of state.node.keys()) this.#trackNodeLoss(asId(id), state);
  }

  /** Marks the affected sections as dirty. Call it for each commit, in order. */
  trackChanges(changes: readonly Change[], state: State): void {
    for (const change of changes) {
      const id = change.op === "put" ? change.record.id : change.id;
      if (["node", "nodeStatus", "service"].includes(change.kind)) this.#sectionsBySite.clear();
      switch (change.kind) {
        case "cluster":
          this.#isDashboardDirty = true;
          this.#isMeshDirty = true;
          break;
        case "dataRollback":
          this.#trackDataRollbacks(state);
          break;
        case "stackGrants":
        case "userToken":
          this.#trackConfinement(state);
          break;
        case "node":
        case "nodeStatus":
          this.#isMeshDirty = true;
          this.#trackNodeLoss(asId(id), state);
          break;
        case "network":
          this.#areNetworksDirty = true;
          break;
        case "certificate":
          this.#dirtyCertificates.add(id);
          break;
        case "service":
          this.#dirtyServices.add(id);
          this.#invalidatePolicies();
          break;
        case "rollout":
          this.#dirtyServices.add(id);
          break;
        case "serviceVersion":
          this.#dirtyServices.add(change.op === "put" ? change.record.serviceId : (id.split("/")[0] ?? ""));
          break;
        case "task":
          this.#trackTask(change);
          break;
        case "taskStatus": {
          const placement = this.#placements.get(id);
          if (placement !== undefined) this.#dirtyServices.add(placement.serviceId);
          break;
        }
        default:
      }
    }
  }

  /** Returns all sections for the latest state. The object stays the same until a section changes. */
  sections(state: State): Routes["sections"] {
    const updates: [string, RoutesSection | undefined][] = [];
    if (this.#isMeshDirty) updates.push([MESH_SECTION_KEY, buildMeshSection(state)]);
    if (this.#isDashboardDirty) updates.push(this.#dashboardSection(state));
    if (this.#areNetworksDirty) updates.push(...this.#networkSections(state));
    if (this.#isMeshDirty || this.#dirtyServices.size > 0) updates.push(...this.#missingServiceSections(state));
    const leaving = this.#dirtyServices.size === 0 ? [] : this.#trackLeaving(state);
    for (const id of this.#dirtyServices) {
      const tasks = [...(this.#tasksByService.get(id) ?? [])].flatMap((taskId) => state.task.get(taskId) ?? []);
      updates.push([serviceSectionKey(id), buildServiceSection(state, asId(id), tasks)]);
      updates.push([
        ingressSectionKey(id),
        this.#dropIfOversized(id, buildIngressSection(state, asId(id), tasks, leaving)),
      ]);
    }
    if (this.#dirtyCertificates.size > 0) updates.push(...this.#certificateSections(state));
    this.#isMeshDirty = false;
    this.#isDashboardDirty = false;
    this.#areNetworksDirty = false;
    this.#dirtyServices.clear();
    this.#dirtyCertificates.clear();
    this.#applyUpdates(updates);
    return this.#sections;
  }

  /** Returns the sections that one node gets: all in the main site, and a part of them in an edge site. */
  sectionsFor(state: State, node: Node): Routes["sections"] {
    const all = this.sections(state);
    if (!isEdgeNode(node)) return all;
    const sections = this.#sectionsBySite.get(siteOf(node)) ?? this.#selectForSite(state, siteOf(node));
    this.#sectionsBySite.set(siteOf(node), sections);
    return sections;
  }

  /** Returns the leaving services. They share routes with their successors, so their stacks are rebuilt as a whole. */
  #trackLeaving(state: State): readonly Service[] {
    const leaving = [...state.service.values()].filter((service) => service.leaving !== undefined);
    const stacks = new Set(leaving.map(({ stack }) => stack));
    const affected = stacks.union(this.#stacksWithLeaving);
    if (affected.size > 0)
      for (const { id, stack } of state.service.values()) if (affected.has(stack)) this.#dirtyServices.add(id);
    this.#stacksWithLeaving = stacks;
    return leaving;
  }

  /** Confined tokens and grants decide which networks a task of an earlier version is in. */
  #trackConfinement(state: State): void {
    const key = confinementKeyOf(state);
    if (key !== this.#confinementKey)
      for (const id of [...state.service.keys(), ...this.#tasksByService.keys()]) this.#dirtyServices.add(id);
    this.#confinementKey = key;
  }

  /** Requests wait while a rollback of data keeps a stack stopped. */
  #trackDataRollbacks(state: State): void {
    const stacks = interruptedStacksOf(state);
    const affected = stacks.symmetricDifference(this.#interruptedStacks);
    if (affected.size > 0)
      for (const { id, stack } of state.service.values()) if (affected.has(stack)) this.#dirtyServices.add(id);
    this.#interruptedStacks = stacks;
  }

  #selectForSite(state: State, site: string): Routes["sections"] {
    const entries = Object.entries(this.#sections);
    const shareOf = sharesOfSite(
      state,
      site,
      entries.map(([, { content }]) => content),
    );
    return Object.fromEntries(
      entries.flatMap(([key, section]) => {
        const share = shareOf(section.content);
        return share === "none" ? [] : [[key, share === "whole" ? section : this.#sectionWithoutPorts(section)]];
      }),
    );
  }

  #sectionWithoutPorts(section: Section): Section {
    const known = this.#withoutPorts.get(section);
    if (known !== undefined || section.content.kind !== "service") return known ?? section;
    const content = { ...section.content, ports: [] };
    const result = { hash: this.#hasher.hash(JSON.stringify(content)), content };
    this.#withoutPorts.set(section, result);
    return result;
  }

  /** One error message for each service whose ingress routes are too large to send. */
  get problems(): readonly string[] {
    return [...this.#oversizedIngressErrors.values()];
  }

  /**
   * Drops a service's ingress routes if they are too large. The state may contain such routes, because davit once
   * accepted them. Agents cannot read an oversized section, so sending one would close the session with every agent.
   */
  #dropIfOversized(serviceId: string, routes: IngressRoutes | undefined): IngressRoutes | undefined {
    const bytes = routes === undefined ? 0 : jsonBytes(routes);
    if (routes === undefined || bytes <= MAX_SECTION_BYTES) {
      this.#oversizedIngressErrors.delete(serviceId);
      return routes;
    }
    const problem = `cannot send the ingress routes of ${routes.name}: their size (${describeSize(bytes)}) is more than a node accepts. Deploy smaller routes, or run \`davit service rm ${routes.name}\``;
    if (this.#oversizedIngressErrors.get(serviceId) !== problem) this.#log?.error(problem);
    this.#oversizedIngressErrors.set(serviceId, problem);
    return undefined;
  }

  #applyUpdates(updates: readonly (readonly [string, RoutesSection | undefined])[]): void {
    const changed = updates.flatMap(([key, content]): [string, Section | undefined][] => {
      const hash = content === undefined ? undefined : this.#hasher.hash(JSON.stringify(content));
      if (hash === this.#sections[key]?.hash) return [];
      return [[key, content === undefined || hash === undefined ? undefined : { hash, content }]];
    });
    if (changed.length === 0) return;
    // Copy the object, because sessions may still use the previous one.
    const sections = { ...this.#sections };
    for (const [key, section] of changed) {
      if (section === undefined) delete sections[key];
      else sections[key] = section;
    }
    this.#sections = sections;
    this.#sectionsBySite.clear();
  }

  #certificateSections(state: State): [string, RoutesSection | undefined][] {
    const updates = [...this.#dirtyCertificates].map((id): [string, RoutesSection | undefined] => {
      const record = state.certificate.get(id);
      return [
        certificateSectionKey(id),
        record === undefined ? undefined : buildCertificateSection(record, this.#decrypt),
      ];
    });
    return [...updates, [CHALLENGE_SECTION_KEY, buildChallengeSection(state.certificate.values())]];
  }

  #missingServiceSections(state: State): [string, RoutesSection | undefined][] {
    const byKey = new Map(buildMissingServiceSections(state).map((one) => [serviceSectionKey(one.serviceId), one]));
    const keys = new Set([...this.#missingServiceKeys, ...byKey.keys()]);
    this.#missingServiceKeys = [...byKey.keys()];
    return [...keys].map((key) => [key, byKey.get(key)]);
  }

  #networkSections(state: State): [string, RoutesSection | undefined][] {
    const networksByKey = new Map(
      [...state.network.values()].map((network) => [networkSectionKey(network.name), network]),
    );
    const removedKeys = Object.keys(this.#sections).filter(
      (key) => key.startsWith("network/") && !networksByKey.has(key),
    );
    return [
      ...[...networksByKey].map(([key, network]): [string, RoutesSection] => [key, buildNetworkSection(network)]),
      ...removedKeys.map((key): [string, undefined] => [key, undefined]),
    ];
  }

  /** Also marks all services as dirty if the host name has changed, because no service may use the dashboard's host. */
  #dashboardSection(state: State): [string, RoutesSection | undefined] {
    const host = dashboardOf(state)?.host;
    if (host !== this.#dashboardHost) for (const id of state.service.keys()) this.#dirtyServices.add(id);
    this.#dashboardHost = host;
    return [ingressSectionKey(DASHBOARD_SERVICE_ID), buildDashboardSection(state)];
  }

  /**
   * Marks a node's services as dirty when the node is lost, comes back or is removed. Each of these events changes the
   * state of the services' endpoints.
   */
  #trackNodeLoss(nodeId: NodeId, state: State): void {
    const isLost = isStoredAsLost(state, nodeId);
    if (isLost === this.#lostNodes.has(nodeId)) return;
    if (isLost) this.#lostNodes.add(nodeId);
    else this.#lostNodes.delete(nodeId);
    for (const placement of this.#placements.values())
      if (placement.nodeId === nodeId) this.#dirtyServices.add(placement.serviceId);
  }

  /**
   * Marks all services with an access policy as dirty. Policies list callers by name, and a name resolves to an ID only
   * while that service exists.
   */
  #invalidatePolicies(): void {
    for (const { content } of Object.values(this.#sections))
      if (content.kind === "service" && content.policy !== undefined) this.#dirtyServices.add(content.serviceId);
  }

  #trackTask(change: Extract<Change, { kind: "task" }>): void {
    const id = change.op === "put" ? change.record.id : change.id;
    const previousPlacement = this.#placements.get(id);
    if (previousPlacement !== undefined) this.#dirtyServices.add(previousPlacement.serviceId);
    if (change.op === "put") return this.#addTask(change.record);
    this.#placements.delete(id);
    if (previousPlacement === undefined) return;
    const tasks = this.#tasksByService.get(previousPlacement.serviceId);
    tasks?.delete(id);
    if (tasks?.size === 0) this.#tasksByService.delete(previousPlacement.serviceId);
  }

  #addTask({ id, serviceId, nodeId }: Task): void {
    this.#placements.set(id, { serviceId, nodeId });
    const tasks = this.#tasksByService.get(serviceId) ?? new Set<string>();
    this.#tasksByService.set(serviceId, tasks.add(id satisfies TaskId));
    this.#dirtyServices.add(serviceId);
  }
}

function confinementKeyOf({ stackGrants, userToken }: State): string {
  const patterns = [...userToken.values()].flatMap(({ confined, stack, role }) => (confined ? [stack, role] : []));
  return JSON.stringify([patterns, [...stackGrants.values()]]);
}

function interruptedStacksOf(state: State): ReadonlySet<string | undefined> {
  return new Set(dataRollbacksOf(state).flatMap((one) => (isInterrupting(one) ? one.stack : [])));
}
