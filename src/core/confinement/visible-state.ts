// Builds the part of the state that a confined token may see: the records of the token's stacks, and the nodes without
// their addresses. Views that are built from this reduced state cannot show anything else. Pure.

import { repositoryCheckKey } from "../commands/backups/repository-checks.ts";
import { retainedSecretsOf } from "../facts/access/retained-secrets.ts";
import { currentVersion } from "../facts/services/current-version.ts";
import { grantsOf } from "../grants/stack-scope.ts";
import { isGranted } from "../model/access/grants.ts";
import { LIST_KINDS, listOf, recordsOf } from "../model/lists.ts";
import type { Certificate } from "../model/network/certificate.ts";
import { certificateName } from "../model/network/ingress.ts";
import type { Node, NodeStatus, RecordKind, RecordKinds } from "../model/records.ts";
import { matchesStack } from "../model/services/stack-name.ts";
import type { VolumeBackup } from "../model/volumes/volume-backup.ts";
import { emptyState, type MutableState, RECORD_KINDS, type State } from "../model/world.ts";
import { visibleCluster, visibleEntries } from "./cluster-fields.ts";
import { type TextFilter, textFilter } from "./hidden-texts.ts";
import { STACKS_OF_RECORD } from "./record-stacks.ts";

export function visibleState(state: State, pattern: string): State {
  const visible = emptyState();
  const hide = textFilter(state, pattern);
  const add = adderFor(visible);
  for (const kind of RECORD_KINDS) {
    const stacksOf = STACKS_OF_RECORD[kind];
    if (typeof stacksOf === "string") continue;
    const isOwn = (record: unknown): boolean =>
      stacksOf(record as never, [state]).every((stack) => matchesStack(pattern, stack));
    add(kind, [...state[kind].values()].filter(isOwn));
  }
  removeUngrantedVolumes(visible, state);
  hideTexts(visible, state, hide);
  add(
    "cluster",
    [...state.cluster.values()].map((cluster) => visibleCluster(cluster, pattern, hide)),
  );
  for (const kind of LIST_KINDS) add(kind, recordsOf(kind, visibleEntries(state, kind, pattern, hide)).values());
  add(
    "configFile",
    listOf(visible, "namedConfig").flatMap(({ file }) => state.configFile.get(file) ?? []),
  );
  // These only show that the values exist.
  add(
    "secretValue",
    retainedSecretsOf(state)
      .filter(({ stack }) => matchesStack(pattern, stack))
      .map(({ value }) => ({ id: value, sealed: "", isText: false })),
  );
  add("node", [...state.node.values()].map(visibleNode));
  add(
    "nodeStatus",
    [...state.nodeStatus.values()].map((status) => visibleNodeStatus(status, pattern)),
  );
  add("authority", state.authority.values());
  add(
    "userToken",
    [...state.userToken.values()].filter(({ stack, confined }) => confined && stack === pattern),
  );
  // The host name of an earlier version may be another stack's by now.
  const routes = [...visible.service.values()].flatMap((service) => currentVersion(state, service).spec.ingress ?? []);
  add(
    "certificate",
    routes
      .flatMap((route) => state.certificate.get(certificateName(route) ?? "") ?? [])
      .map((one) => visibleCertificate(one, hide)),
  );
  return visible;
}

function adderFor(visible: MutableState) {
  return <Kind extends RecordKind>(kind: Kind, records: Iterable<RecordKinds[Kind]>): void => {
    for (const record of records) (visible[kind] as Map<string, unknown>).set(record.id, record);
  };
}

/** Filters the texts that davit has written into the token's own records. */
function hideTexts(visible: MutableState, state: State, hide: TextFilter): void {
  const add = adderFor(visible);
  // The planner's reasons name the services that hold a port or a volume. The failures of backups and copies can name
  // nodes' addresses, other volumes, and services that mount the volume.
  for (const kind of ["task", "rollout", "deployment", "run", "volumePin", "volumeReplica", "volumeTransfer"] as const)
    add(kind, [...visible[kind].values()].map(hide));
  add(
    "volumeBackup",
    [...visible.volumeBackup.values()].map((record) =>
      withVisibleCheck(state, visible, withFilteredFailures(record, hide)),
    ),
  );
  add(
    "taskStatus",
    [...visible.taskStatus.values()].map(({ failureHistory, ...status }) => ({
      ...status,
      reason: hide(status.reason),
      ...(failureHistory && { failureHistory: { ...failureHistory, reason: hide(failureHistory.reason) } }),
    })),
  );
  // A version keeps the last message of its rollout.
  add(
    "serviceVersion",
    [...visible.serviceVersion.values()].map((one) => (one.outcome ? { ...one, outcome: hide(one.outcome) } : one)),
  );
}

/**
 * The `stack` of an external volume is only the first stack that referred to the volume. That stack may since have lost
 * its grant (permission) to use the volume.
 */
function removeUngrantedVolumes(visible: MutableState, state: State): void {
  for (const { id, name, external, stack = "" } of visible.volume.values()) {
    if (!external || isGranted(grantsOf(state, stack), `volume=${name}`)) continue;
    for (const kind of ["volume", "volumePin", "volumeBackup", "volumeReplica"] as const) visible[kind].delete(id);
    for (const transfer of visible.volumeTransfer.values())
      if (transfer.volumeIds.includes(id)) visible.volumeTransfer.delete(transfer.id);
  }
}

function withFilteredFailures(record: VolumeBackup, filter: TextFilter): VolumeBackup {
  const { run, lastFailures, repositoryCheck } = record;
  return {
    ...record,
    ...(run && { run: filter(run) }),
    ...(lastFailures && { lastFailures: filter(withoutRestoreSource(lastFailures)) }),
    ...(repositoryCheck && {
      repositoryCheck: { ...filter(repositoryCheck), settingsKey: repositoryCheck.settingsKey },
    }),
  };
}

/** Only an admin can repeat a restore with `--from`, which may name the repository and secrets of another stack. */
function withoutRestoreSource(failures: NonNullable<VolumeBackup["lastFailures"]>): typeof failures {
  if (failures.restore?.restore?.source === undefined) return failures;
  const { restore: _request, ...restore } = failures.restore;
  return { ...failures, restore };
}

/**
 * Keeps a failed check of a backup repository in force for the token. The check's key depends on secrets that the token
 * may not see, such as the cluster's password, so the key is computed again without them.
 */
function withVisibleCheck(state: State, visible: State, record: VolumeBackup): VolumeBackup {
  const [{ repositoryCheck }, volume] = [record, state.volume.get(record.id)];
  if (repositoryCheck === undefined || volume === undefined) return record;
  const isCurrent = repositoryCheck.settingsKey === repositoryCheckKey(state, volume);
  const settingsKey = (isCurrent ? repositoryCheckKey(visible, volume) : undefined) ?? "";
  return { ...record, repositoryCheck: { ...repositoryCheck, settingsKey } };
}

/** A failure ends with the network errors of all nodes, which can name the routes of other stacks. */
function visibleCertificate(certificate: Certificate, filter: TextFilter): Certificate {
  if (certificate.lastError === undefined) return certificate;
  return { ...certificate, lastError: filter(certificate.briefError ?? "the last attempt failed") };
}

function visibleNode({ meshEndpoint: _meshEndpoint, gateway: _gateway, ...node }: Node): Node {
  return { ...node, address: { host: "", port: 22 }, hostKey: "", agentKey: "", jump: [] };
}

function visibleNodeStatus(status: NodeStatus, pattern: string): NodeStatus {
  const {
    listeners: _listeners,
    networkError: _error,
    ingressFault: _fault,
    meshCheck: _meshCheck,
    growth: _growth,
    sleepingStacks = [],
    ...rest
  } = status;
  const ownStacks = sleepingStacks.filter((stack) => matchesStack(pattern, stack));
  return { ...rest, reachedGateways: [], ...(ownStacks.length > 0 && { sleepingStacks: ownStacks }) };
}
