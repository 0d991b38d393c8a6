// Lists the schema migrations in order; they are embedded in the binary. Never edit a released migration: add a new one
// that corrects it.

import initial from "../../migrations/0001_initial.sql" with { type: "text" };
import history from "../../migrations/0002_history.sql" with { type: "text" };
import coordinator from "../../migrations/0003_coordinator.sql" with { type: "text" };
import configs from "../../migrations/0004_configs.sql" with { type: "text" };
import jobs from "../../migrations/0005_jobs.sql" with { type: "text" };
import addresses from "../../migrations/0006_addresses.sql" with { type: "text" };
import certificates from "../../migrations/0007_certificates.sql" with { type: "text" };
import pendingHostCleanup from "../../migrations/0009_left_on_hosts.sql" with { type: "text" };
import secrets from "../../migrations/0010_secrets.sql" with { type: "text" };
import volumeTransfers from "../../migrations/0011_volume_transfers.sql" with { type: "text" };
import volumeBackups from "../../migrations/0012_volume_backups.sql" with { type: "text" };
import volumeCopies from "../../migrations/0013_volume_copies.sql" with { type: "text" };
import images from "../../migrations/0014_images.sql" with { type: "text" };
import standbyPair from "../../migrations/0015_pair.sql" with { type: "text" };
import deployments from "../../migrations/0016_deployments.sql" with { type: "text" };
import lists from "../../migrations/0017_lists.sql" with { type: "text" };

export type Migration = { readonly version: number; readonly name: string; readonly sql: string };

export const MIGRATIONS: readonly Migration[] = [
  { version: 1, name: "initial", sql: initial },
  { version: 2, name: "history", sql: history },
  { version: 3, name: "coordinator", sql: coordinator },
  { version: 4, name: "configs", sql: configs },
  { version: 5, name: "jobs", sql: jobs },
  { version: 6, name: "addresses", sql: addresses },
  { version: 7, name: "certificates", sql: certificates },
  { version: 9, name: "left-on-hosts", sql: pendingHostCleanup },
  { version: 10, name: "secrets", sql: secrets },
  { version: 11, name: "volume-transfers", sql: volumeTransfers },
  { version: 12, name: "volume-backups", sql: volumeBackups },
  { version: 13, name: "volume-copies", sql: volumeCopies },
  { version: 14, name: "images", sql: images },
  { version: 15, name: "pair", sql: standbyPair },
  { version: 16, name: "deployments", sql: deployments },
  { version: 17, name: "lists", sql: lists },
];
