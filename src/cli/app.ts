// Builds the tree of CLI commands, and sets how errors for unknown commands and invalid arguments are printed.

import { type Application, buildApplication, buildRouteMap, text_en, version as versionFlag } from "@stricli/core";
import { DavitError } from "#core/base/errors.ts";
import packageJson from "../../package.json" with { type: "json" };
import { toArgumentError } from "./arguments/bad-arguments.ts";
import { unknownCommandError } from "./arguments/unknown-command.ts";
import type { CliContext, Commands } from "./base/context.ts";
import { EXIT, exitCodeOf } from "./base/exit-codes.ts";
import { CONTEXT_COMMANDS } from "./commands/access/context.ts";
import { GRANT_COMMANDS } from "./commands/access/grant.ts";
import { limits } from "./commands/access/limits.ts";
import { REGISTRY_COMMANDS } from "./commands/access/registry.ts";
import { SECRET_COMMANDS } from "./commands/access/secret.ts";
import { TOKEN_COMMANDS } from "./commands/access/token.ts";
import { backup } from "./commands/cluster/backup.ts";
import { events, rebalance, up, version } from "./commands/cluster/commands.ts";
import { install } from "./commands/cluster/install.ts";
import { recoveryKey } from "./commands/cluster/recovery-key.ts";
import { relay } from "./commands/cluster/relay.ts";
import { restore } from "./commands/cluster/restore.ts";
import { dashboard } from "./commands/dashboard/dashboard.ts";
import { docker } from "./commands/docker/commands.ts";
import { exportStack } from "./commands/export/command.ts";
import { FUNCTION_COMMANDS } from "./commands/functions/commands.ts";
import { IMAGE_COMMANDS } from "./commands/images/commands.ts";
import { init } from "./commands/init/command.ts";
import { logRetentionCommand } from "./commands/monitoring/log-retention.ts";
import { NOTIFY_COMMANDS } from "./commands/monitoring/notify.ts";
import { status } from "./commands/monitoring/status.ts";
import { top } from "./commands/monitoring/top.ts";
import { CERTIFICATE_COMMANDS } from "./commands/network/certificate.ts";
import { INGRESS_COMMANDS } from "./commands/network/ingress.ts";
import { IPV6_COMMANDS } from "./commands/network/ipv6.ts";
import { lookup } from "./commands/network/lookup.ts";
import { NODE_COMMANDS } from "./commands/nodes/commands.ts";
import { join } from "./commands/nodes/join.ts";
import { SITE_COMMANDS } from "./commands/nodes/sites.ts";
import { SERVICE_COMMANDS, serviceScale } from "./commands/services/commands.ts";
import { cp } from "./commands/services/cp.ts";
import { JOB_COMMANDS } from "./commands/services/job.ts";
import { portForward } from "./commands/services/port-forward.ts";
import { exec, run } from "./commands/services/project-exec.ts";
import { logs } from "./commands/services/project-logs.ts";
import { ps } from "./commands/services/ps.ts";
import { ROLLOUT_COMMANDS } from "./commands/services/rollout.ts";
import { STACK_COMMANDS } from "./commands/stacks/commands.ts";
import { deploy } from "./commands/stacks/deploy.ts";
import { down, restart, start, stop } from "./commands/stacks/lifecycle.ts";
import { rollback } from "./commands/stacks/rollback.ts";
import { STANDBY_COMMANDS } from "./commands/standby/commands.ts";
import { standbyHost } from "./commands/standby/host.ts";
import { takeover } from "./commands/standby/takeover.ts";
import { SWARM_COMMANDS } from "./commands/swarm/commands.ts";
import { upgrade } from "./commands/upgrade/command.ts";
import { VOLUME_COMMANDS } from "./commands/volumes/commands.ts";
import { completion } from "./help/completion.ts";
import { helpFlags } from "./help/help.ts";
import { renderError, renderErrorAsJson } from "./render/error.ts";

export type AppOptions = {
  /** Print stack traces of errors. */
  readonly withStackTraces: boolean;
  /** Print errors as JSON. */
  readonly asJson: boolean;
  readonly errorColumns?: number | undefined;
  /** The command line arguments, for error messages that quote them. */
  readonly args?: readonly string[];
};

type Routes = Readonly<Record<string, Application<CliContext>["root"]>>;

const ROOT_DESCRIPTION = [
  "davit runs containers on a few Linux hosts. One coordinator manages them over SSH.",
  "",
  "To start: davit init USER@HOST...; davit deploy",
  "",
  "davit COMMAND --help shows the arguments and flags of a command. davit --version shows the version.",
  "",
  "davit help TOPIC shows a page of the manual, such as tutorial, concepts or troubleshooting. davit help topics lists them all.",
  "",
  "To use a coordinator on another machine, set --host or DAVIT_HOST: ssh://user@host, https://host or ssh+token://user@host with a token in DAVIT_TOKEN, or the path of its socket. For a primary and its standby, write both with a comma between them. davit context add saves such an address under a name.",
].join("\n");

const ROOT_DOCS = {
  brief: "run containers on a few Linux hosts",
  fullDescription: ROOT_DESCRIPTION,
  hideRoute: { standbyHost: true },
};

export function buildCli({ withStackTraces, asJson, errorColumns, args = [] }: AppOptions): Application<CliContext> {
  const render = (error: unknown): string =>
    asJson ? renderErrorAsJson(error) : renderError(error, withStackTraces, errorColumns);
  const root = rootRoutes();
  return buildApplication<CliContext>(
    root,
    {
      name: "davit",
      scanner: { caseStyle: "allow-kebab-for-camel", allowArgumentEscapeSequence: true },
      documentation: { caseStyle: "convert-camel-to-kebab", disableAnsiColor: true },
      determineExitCode: (error) => (error instanceof DavitError ? exitCodeOf(error.code) : EXIT.failed),
      localization: {
        text: {
          ...text_en,
          exceptionWhileRunningCommand: render,
          exceptionWhileParsingArguments: (error) => render(toArgumentError(error, args)),
          noCommandRegisteredForInput: ({ input }) => render(unknownCommandError(root, args, input)),
        },
      },
    },
    {
      ...helpFlags(),
      version: versionFlag({ brief: "show the version", info: { currentVersion: packageJson.version } }),
    },
  );
}

function commandGroup(brief: string, routes: Commands) {
  return buildRouteMap<string, CliContext>({ routes: withShortDetachFlag(routes), docs: { brief } });
}

/** Lets each command with `--detach` take `-d`. */
function withShortDetachFlag(routes: Routes): Routes {
  return Object.fromEntries(
    Object.entries(routes).map(([name, route]) => {
      if (!("parameters" in route) || route.parameters.flags?.["detach"] === undefined) return [name, route];
      const aliases = { ...route.parameters.aliases, d: "detach" };
      return [name, { ...route, parameters: { ...route.parameters, aliases } }];
    }),
  );
}

function commandGroups() {
  return {
    node: commandGroup("manage nodes: add, drain, remove", NODE_COMMANDS),
    site: commandGroup("manage the sites of edge nodes: ls, update", SITE_COMMANDS),
    standby: commandGroup("keep a second coordinator that takes over: add, ls, switch, rm", STANDBY_COMMANDS),
    stack: commandGroup("manage stacks: the groups of services that Compose files define", STACK_COMMANDS),
    service: commandGroup("manage services: logs, scale, update, roll back", SERVICE_COMMANDS),
    rollout: commandGroup("control updates of services: pause, promote, abort", ROLLOUT_COMMANDS),
    function: commandGroup("run TypeScript files as services: deploy, dev, logs", FUNCTION_COMMANDS),
    job: commandGroup("manage jobs: run, cancel, history, logs", JOB_COMMANDS),
    volume: commandGroup("manage volumes: list, move, import, export", VOLUME_COMMANDS),
    secret: commandGroup("manage secrets that stacks share", SECRET_COMMANDS),
    ingress: commandGroup("show HTTP routes, their traffic and access logs", INGRESS_COMMANDS),
    ipv6: commandGroup("answer clients over IPv6: enable, disable, status", IPV6_COMMANDS),
    certificate: commandGroup("manage TLS certificates", CERTIFICATE_COMMANDS),
    image: commandGroup("send images to the cluster, without a registry", IMAGE_COMMANDS),
    registry: commandGroup("manage logins to image registries", REGISTRY_COMMANDS),
    notify: commandGroup("send problems to a phone, a chat, e-mail or a webhook", NOTIFY_COMMANDS),
    token: commandGroup("manage tokens for remote access", TOKEN_COMMANDS),
    grant: commandGroup("let confined tokens use host names, ports and more", GRANT_COMMANDS),
    context: commandGroup("name several clusters, and choose among them", CONTEXT_COMMANDS),
    swarm: commandGroup("move from Docker Swarm: import its stacks", SWARM_COMMANDS),
  };
}

function rootRoutes() {
  return buildRouteMap({
    routes: withShortDetachFlag({
      init,
      up,
      install,
      join,
      upgrade,
      deploy,
      status,
      ps,
      logs,
      exec,
      run,
      cp,
      portForward,
      restart,
      rollback,
      stop,
      start,
      scale: serviceScale,
      down,
      top,
      dashboard,
      docker,
      lookup,
      ...commandGroups(),
      limits,
      logRetention: logRetentionCommand,
      rebalance,
      export: exportStack,
      backup,
      restore,
      takeover,
      standbyHost,
      recoveryKey,
      relay,
      events,
      version,
      completion,
    }),
    docs: ROOT_DOCS,
  });
}
