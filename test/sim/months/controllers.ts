// Creates the real controllers that other simulations leave out: those of certificates, state backups, usage,
// autoscaling, problems and notifications. Certificates are plain text, and the ACME server grants every order.

import { clusterViews } from "#api/handlers/monitoring/status.ts";
import type { ViewDependencies } from "#api/server/dependencies.ts";
import { CertificateController } from "#coordinator/certificates/certificate-controller.ts";
import type { Controller, ControllerContext } from "#coordinator/controllers/controller.ts";
import { ProblemLogController } from "#coordinator/monitoring/problem-log-controller.ts";
import { NotificationController } from "#coordinator/notifications/notification-controller.ts";
import { AutoscaleController } from "#coordinator/scheduler/autoscale-controller.ts";
import { StateBackupController } from "#coordinator/state-backups/state-backup-controller.ts";
import { UsageController } from "#coordinator/usage/usage-controller.ts";
import { STATE_BACKUP_LIMIT, STATE_BACKUPS_FOLDER } from "#core/model/cluster/state-backup.ts";
import type { Node } from "#core/model/records.ts";
import { findProblems } from "#core/problems/find-problems.ts";
import { historyInMemory, steadyReading } from "#test/fakes/model-usage.ts";
import { SimStore } from "../fakes/sim-store.ts";
import type { Lifetime } from "../kernel/scheduler.ts";
import type { Cluster } from "../world/cluster.ts";
import { CLUSTER_ID } from "../world/simulation.ts";

const ACME_LIFETIME_MS = 30 * 86_400_000;

/** Records that something has happened once more. */
export type Count = (activity: string) => void;

export function createControllers(
  cluster: Cluster,
  context: ControllerContext,
  lifetime: Lifetime,
  count: Count,
): readonly Controller[] {
  const fetchCounters = async (node: Node) => steadyReading(context.queue.state, node, context.clock.bootMs());
  return [
    certificates(cluster, context, count),
    stateBackups(cluster, context, count),
    new UsageController(context, { fetchCounters, file: historyInMemory() }),
    new AutoscaleController(context, fetchCounters),
    ...monitoring(cluster, context, lifetime, count),
  ];
}

function certificates(cluster: Cluster, context: ControllerContext, count: Count): Controller {
  const { clock, queue } = context;
  const issue = (source: string, host: string, lifetimeMs: number): string => {
    const ageMs = clock.nowMs() - (queue.state.certificate.get(host)?.notBeforeMs ?? Infinity);
    if (ageMs > lifetimeMs / 2) count(`${source} certificate renewed`);
    return `${clock.nowMs()} ${clock.nowMs() + lifetimeMs} `;
  };
  return new CertificateController(context, {
    issuer: {
      directoryUrl: "https://acme.test/directory",
      challengeKind: () => "http",
      issue: async ({ host, account, publishChallenge }) => {
        if (account.url === undefined) await account.saveAccountUrl("https://acme.test/account");
        await publishChallenge({ kind: "http", token: `${clock.nowMs()}`, keyAuthorization: "key" });
        return issue("ACME", host, ACME_LIFETIME_MS);
      },
      renewalInfo: async () => undefined,
    },
    factory: {
      newKey: () => "key",
      newAuthority: () => "authority",
      newCertificate: ({ hosts: [host = ""], lifetimeMs }) => issue("internal", host, lifetimeMs),
      describe: (pem) => {
        const [notBeforeMs = 0, notAfterMs = 0] = pem.split(" ").map(Number);
        return { issuer: "test", notBeforeMs, notAfterMs };
      },
    },
    encrypt: (text) => text,
    decrypt: (encrypted) => encrypted,
    jitterOf: () => 0.5,
    laggingNodes: (revision) => cluster.running?.coordinator.laggingNodes(revision) ?? [],
    networkErrors: () => new Map(),
  });
}

/** A backup has no contents. `send` does what src/ssh/host-data/write-state-backup.sh does. */
function stateBackups(cluster: Cluster, context: ControllerContext, count: Count): Controller {
  const { queue, clock } = context;
  return new StateBackupController(context, {
    createBackup: async () => ({
      manifest: {
        format: 1,
        davitVersion: "1.0.0",
        createdAt: new Date(clock.nowMs()).toISOString(),
        clusterId: CLUSTER_ID,
        epoch: cluster.running?.epoch ?? 0,
        revision: queue.revision,
        files: {},
      },
      bytes: new Uint8Array(),
    }),
    encrypt: (_header, bytes) => bytes,
    eligibleNodes: () => [...queue.state.node.values()].filter(({ id }) => cluster.running?.coordinator.isReady(id)),
    send: async ({ address }, name, bytes) => {
      const files = cluster.hosts.get(address.host)?.files.durable.set(`${STATE_BACKUPS_FOLDER}/${name}`, bytes);
      const backups = [...(files?.keys() ?? [])].filter((file) => file.startsWith(`${STATE_BACKUPS_FOLDER}/`));
      for (const old of backups.sort().slice(0, -STATE_BACKUP_LIMIT)) files?.delete(old);
      count("state backup stored");
    },
  });
}

function monitoring(
  { machine, simulation }: Cluster,
  context: ControllerContext,
  lifetime: Lifetime,
  count: Count,
): readonly Controller[] {
  const chance = machine.chance.fork(`monitoring ${simulation.scheduler.count}`);
  const store = new SimStore(machine.file, simulation.scheduler, chance.fork("store"), lifetime);
  const controllers = () => machine.running?.runner.statuses() ?? [];
  const problems = () => findProblems(clusterViews({ backend }), context.clock.nowMs());
  const notifications: NotificationController = new NotificationController(context, {
    store,
    settings: machine.file.settings,
    epoch: machine.file.chain.at(-1)?.epoch ?? 0,
    random: chance.port,
    problems,
    controllers,
    hostName: "manager",
    canCommit: () => true,
    send: async (_channel, message) => {
      if (message !== undefined) count("notification sent");
    },
  });
  const backend: ViewDependencies["backend"] = {
    world: () => context.worldOf(context.queue.state),
    nowMs: () => context.clock.nowMs(),
    nodeSessionStatus: (id) => ({
      message: machine.running?.coordinator.statusMessageOf(id) ?? "",
      needsUpgrade: false,
      routesLagMs: 0,
    }),
    renewalJitterOf: () => 0.5,
    storageStatus: () => ({ hostName: "manager", dataDir: "/data", disk: undefined, writeError: undefined }),
    controllers,
    notifications,
  };
  return [notifications, new ProblemLogController(context, { store, problems })];
}
