// Embeds the manual in the binary, for `davit help TOPIC`. The pages for developers are left out, because they are
// about the source code.

import api from "../../../docs/api.md" with { type: "text" };
import autoscaling from "../../../docs/autoscaling.md" with { type: "text" };
import backup from "../../../docs/backup.md" with { type: "text" };
import badDays from "../../../docs/bad-days.md" with { type: "text" };
import canary from "../../../docs/canary.md" with { type: "text" };
import ci from "../../../docs/ci.md" with { type: "text" };
import cli from "../../../docs/cli.md" with { type: "text" };
import commands from "../../../docs/commands.md" with { type: "text" };
import compose from "../../../docs/compose.md" with { type: "text" };
import concepts from "../../../docs/concepts.md" with { type: "text" };
import coordinatorBackups from "../../../docs/coordinator-backups.md" with { type: "text" };
import dangers from "../../../docs/dangers.md" with { type: "text" };
import dashboard from "../../../docs/dashboard.md" with { type: "text" };
import dockerCli from "../../../docs/docker-cli.md" with { type: "text" };
import edge from "../../../docs/edge.md" with { type: "text" };
import exporting from "../../../docs/export.md" with { type: "text" };
import fromSwarm from "../../../docs/from-swarm.md" with { type: "text" };
import functions from "../../../docs/functions.md" with { type: "text" };
import images from "../../../docs/images.md" with { type: "text" };
import ingress from "../../../docs/ingress.md" with { type: "text" };
import install from "../../../docs/install.md" with { type: "text" };
import jobs from "../../../docs/jobs.md" with { type: "text" };
import kubernetes from "../../../docs/kubernetes.md" with { type: "text" };
import limits from "../../../docs/limits.md" with { type: "text" };
import logs from "../../../docs/logs.md" with { type: "text" };
import monitoring from "../../../docs/monitoring.md" with { type: "text" };
import moving from "../../../docs/moving.md" with { type: "text" };
import network from "../../../docs/network.md" with { type: "text" };
import notifications from "../../../docs/notifications.md" with { type: "text" };
import oneAddress from "../../../docs/one-address.md" with { type: "text" };
import oneWriter from "../../../docs/one-writer.md" with { type: "text" };
import performance from "../../../docs/performance.md" with { type: "text" };
import postgres from "../../../docs/postgres.md" with { type: "text" };
import programs from "../../../docs/programs.md" with { type: "text" };
import topics from "../../../docs/README.md" with { type: "text" };
import recoveryStates from "../../../docs/recovery-states.md" with { type: "text" };
import rolloutDetails from "../../../docs/rollout-details.md" with { type: "text" };
import rollouts from "../../../docs/rollouts.md" with { type: "text" };
import scheduling from "../../../docs/scheduling.md" with { type: "text" };
import secrets from "../../../docs/secrets.md" with { type: "text" };
import security from "../../../docs/security.md" with { type: "text" };
import stackRestores from "../../../docs/stack-restores.md" with { type: "text" };
import standby from "../../../docs/standby.md" with { type: "text" };
import tenants from "../../../docs/tenants.md" with { type: "text" };
import troubleshooting from "../../../docs/troubleshooting.md" with { type: "text" };
import tutorial from "../../../docs/tutorial.md" with { type: "text" };
import upgrades from "../../../docs/upgrades.md" with { type: "text" };
import volumeBackups from "../../../docs/volume-backups.md" with { type: "text" };
import volumes from "../../../docs/volumes.md" with { type: "text" };

/** Maps each topic to the Markdown of its page. A topic is the page's file name. The index has the topic `topics`. */
export const PAGES: ReadonlyMap<string, string> = new Map(
  Object.entries({
    topics,
    api,
    autoscaling,
    backup,
    "bad-days": badDays,
    canary,
    ci,
    cli,
    commands,
    compose,
    concepts,
    "coordinator-backups": coordinatorBackups,
    dangers,
    dashboard,
    "docker-cli": dockerCli,
    edge,
    export: exporting,
    "from-swarm": fromSwarm,
    functions,
    images,
    ingress,
    install,
    jobs,
    kubernetes,
    limits,
    logs,
    monitoring,
    moving,
    network,
    notifications,
    "one-address": oneAddress,
    "one-writer": oneWriter,
    performance,
    postgres,
    programs,
    "recovery-states": recoveryStates,
    "rollout-details": rolloutDetails,
    rollouts,
    scheduling,
    secrets,
    security,
    "stack-restores": stackRestores,
    standby,
    tenants,
    troubleshooting,
    tutorial,
    upgrades,
    "volume-backups": volumeBackups,
    volumes,
  }),
);
