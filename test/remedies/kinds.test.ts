// Lists every kind of problem, with the test that runs its remedy or the reason why no davit command ends it. A new kind
// does not compile without an entry.

import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import type { ClusterProblem } from "#contract/monitoring/status.ts";

type Coverage =
  /** A test in this file runs the remedy, and sees the problem end. */
  | { readonly endedIn: string }
  /** Why no command ends it. If the remedy has a command that shows something, a test in `shownIn` runs that. */
  | { readonly because: string; readonly shownIn?: string };

const NEEDS_EDIT = "the owner must change the Compose file";
const RETRIES = "davit tries again by itself once the cause is gone";
const ON_HOST = "the owner must repair the host";

const KINDS: Readonly<Record<ClusterProblem["kind"], Coverage>> = {
  node_down: { endedIn: "nodes" },
  node_needs_upgrade: { endedIn: "nodes" },
  node_agent_outdated: { endedIn: "nodes" },
  node_refuses_coordinator: { because: "the owner must stop one of two coordinators" },
  node_engine_down: { because: ON_HOST },
  node_degraded: { because: ON_HOST, shownIn: "node-conditions" },
  node_disk_low: { because: "its node must report room again", shownIn: "growth" },
  node_memory_low: { because: "its node must report room again", shownIn: "growth" },
  node_mesh_down: { because: ON_HOST, shownIn: "node-conditions" },
  node_ingress_down: { because: ON_HOST },
  node_gateway_unreachable: { because: "the owner must open a firewall" },
  service_degraded: { endedIn: "services" },
  service_out_of_memory: { endedIn: "growth" },
  service_starting: { endedIn: "services" },
  service_rolled_back: { because: "it takes a corrected version", shownIn: "services" },
  deployment_failed: { endedIn: "services" },
  data_rollback_waiting: { because: RETRIES },
  service_answers_errors: { endedIn: "services" },
  service_adopted: { endedIn: "restore" },
  service_in_maintenance: { endedIn: "services" },
  service_data_at_risk: { endedIn: "placement" },
  service_shares_database: { endedIn: "shared-databases" },
  service_apart: { because: NEEDS_EDIT, shownIn: "placement" },
  service_on_one_node: { endedIn: "placement" },
  service_at_maximum: { because: NEEDS_EDIT },
  service_without_room: { because: "it takes another host, or lower reservations", shownIn: "services" },
  service_load_unknown: { because: ON_HOST, shownIn: "services" },
  job_runs_skipped: { endedIn: "jobs" },
  job_runs_cancelled: { because: NEEDS_EDIT },
  job_blocked: { endedIn: "jobs" },
  job_failed: { endedIn: "jobs" },
  volume_node_removed: { endedIn: "volumes" },
  volume_on_hold: { endedIn: "volumes" },
  volume_data_missing: { endedIn: "volumes" },
  volume_data_outside: { because: NEEDS_EDIT },
  volume_copy_kept: { endedIn: "volumes" },
  volume_old_copy_has_writes: { endedIn: "volumes" },
  volume_copy_unplaced: { endedIn: "volumes" },
  volume_move_failed: { endedIn: "volumes" },
  volume_copy_failed: { because: RETRIES },
  volume_deletion_failed: { because: RETRIES },
  volume_backup_has_writes: { endedIn: "backups" },
  volume_backup_blocked: { endedIn: "backups" },
  volume_backup_degraded: { endedIn: "backups" },
  volume_backup_failed: { endedIn: "backups" },
  volume_backup_missing: { endedIn: "backups" },
  volume_backup_lacks_key: { endedIn: "backups" },
  volume_backup_on_own_node: { endedIn: "backups" },
  volume_restore_pending: { endedIn: "backups" },
  volume_backup_overdue: { because: RETRIES },
  certificate_not_issued: { endedIn: "certificates" },
  certificate_expiring: { endedIn: "certificates" },
  registry_login_refused: { endedIn: "registries" },
  token_expiring: { endedIn: "tokens" },
  token_lacks_grants: { endedIn: "tokens" },
  coordinator_disk_low: { because: ON_HOST, shownIn: "coordinator" },
  coordinator_store_failing: { because: ON_HOST, shownIn: "coordinator" },
  coordinator_unprotected: { endedIn: "nodes" },
  coordinator_restored: { endedIn: "restore" },
  backup_failed: { endedIn: "cluster-backups" },
  backup_overdue: { endedIn: "cluster-backups" },
  backup_degraded: { endedIn: "cluster-backups" },
  data_without_backup: { endedIn: "unprotected-data" },
  rebuild_incomplete: { endedIn: "cluster-backups" },
  coordinator_lacks_changes: { endedIn: "restore" },
  channel_failing: { endedIn: "coordinator" },
  controller_failing: { because: RETRIES },
};

test("each kind of problem appears in the test file that the table names", () => {
  const untested = Object.entries(KINDS).filter(([kind, coverage]) => {
    const file = "endedIn" in coverage ? coverage.endedIn : coverage.shownIn;
    return file !== undefined && !readFileSync(`${import.meta.dirname}/${file}.test.ts`, "utf8").includes(`"${kind}"`);
  });
  expect(untested).toEqual([]);
});
