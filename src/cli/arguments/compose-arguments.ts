// Adapts command lines that are written in the style of Docker Compose. It moves Compose's global flags so that they
// follow the command name, and gives hints for Compose flags that davit does not have. Pure.

import { DavitError } from "#core/base/errors.ts";

/** The flags that Docker Compose takes before the command, with their long names. All have a value. */
const GLOBAL_FLAGS: ReadonlyMap<string, string> = new Map([
  ["-f", "--file"],
  ["-p", "--project-name"],
  ...["--file", "--project-name", "--env-file", "--project-directory", "--profile"].map(
    (flag) => [flag, flag] as const,
  ),
]);
/** The commands that read a whole Compose file. Their flag for the stack's name is `--name`. */
const FILE_COMMANDS = ["deploy", "export", "stack config"];
const PROJECT_COMMANDS = "ps logs exec run cp port-forward restart rollback scale stop start down".split(" ");
/** These commands take `-n100` like `davit logs`. */
const LOG_COMMANDS = ["service logs", "job logs", "function logs", "ingress log"];

const SET_GRACE_PERIOD = "set stop_grace_period in the Compose file";
const USE_PORT_FORWARD = "the container gets no connections; `davit port-forward` reaches a port of a service";
const SET_IN_FILE = "set it in the Compose file, and run `davit deploy`";
/** In Docker Compose, `run -p` publishes a port. */
const PORT_MAPPING = /:|^[\d-]+(\/\w+)?$/;
const USE_JSON = "use --json";

/**
 * For each davit command, the Docker Compose flags that the command does not support. Each inner key lists flags
 * separated by spaces, and its value says what to do instead.
 */
const UNSUPPORTED_FLAGS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  deploy: {
    "--always-recreate-deps": "use --force-recreate",
    "--scale": "set deploy.replicas in the Compose file, or run `davit scale SERVICE=N`",
    "-t": SET_GRACE_PERIOD,
    "--wait-timeout": "use --timeout, such as --timeout 60s",
    "--no-build": "leave it out: davit builds only with --build",
    "--no-recreate --no-start": "name the services to deploy: `davit deploy SERVICE`",
    "--attach --attach-dependencies --no-attach --abort-on-container-exit --exit-code-from":
      "services run in the background: use `davit logs -f`, or `davit run` for a command and its exit code",
    "--build-arg": "set build.args in the Compose file; it can use variables of your shell",
    "--no-cache": "set build.no_cache in the Compose file",
    "--quiet-pull --quiet-build --progress": "leave it out: progress goes to standard error",
    "-V --renew-anon-volumes": "`davit volume rm` removes a volume",
    "-w --watch": "run `davit deploy --build` after a change",
  },
  ps: { "-q --quiet --format --filter --status --no-trunc": USE_JSON, "--services": "use `davit service ls`" },
  logs: {
    "--index": "name the task: `davit service logs web.2`",
  },
  exec: { "-d --detach": "start the command with `sh -c 'COMMAND &'`", "--privileged": SET_IN_FILE },
  run: {
    "-d --detach":
      "the container ends with this command; for work in the background, define a job and use `davit job run`",
    "--publish -P --service-ports --use-aliases": USE_PORT_FORWARD,
    "-v --volume -l --label --cap-add --cap-drop": SET_IN_FILE,
    "--name": "davit names the container. To name the stack, use -p",
    "--pull": "run `davit deploy --pull SERVICE` first",
    "--env-from-file": "use -e, or set env_file in the Compose file",
  },
  cp: {
    "-a --archive": "leave it out: copied files belong to you on this machine, and to root in a container",
    "-L --follow-link": "name the target of the link",
    "--all": "leave it out: files are copied into all running tasks",
  },
  restart: {
    "-t": SET_GRACE_PERIOD,
    "--no-deps": "a dependent service restarts too only if its depends_on has 'restart: true'",
  },
  stop: { "-t": SET_GRACE_PERIOD },
  top: { "--no-stream": "use --once", "--format": USE_JSON },
  start: { "--wait": "leave it out: davit waits unless you use --detach" },
  down: { "-t": SET_GRACE_PERIOD, "--rmi": "nodes remove unused images by themselves" },
};

/** Docker Compose's commands that have another name in davit. */
const RENAMED_COMMANDS: ReadonlyMap<string, readonly string[]> = new Map([
  ["config", ["stack", "config"]],
  ["ls", ["stack", "ls"]],
  ["stats", ["top"]],
]);

/** Turns `-p shop logs -n5` into `logs --project-name shop -n 5`. */
export function moveGlobalFlags(args: readonly string[]): readonly string[] {
  const globalFlags: (readonly [flag: string, value: string])[] = [];
  let index = 0;
  for (;;) {
    const [flagAsTyped = "", inlineValue] = splitFlag(args[index] ?? "");
    const flag = GLOBAL_FLAGS.get(flagAsTyped);
    if (flag === undefined) break;
    globalFlags.push([flag, inlineValue ?? args[index + 1] ?? ""]);
    index += inlineValue === undefined ? 2 : 1;
  }
  const renamed = RENAMED_COMMANDS.get(args[index] ?? "");
  if (renamed !== undefined) return moveGlobalFlags(args.toSpliced(index, 1, ...renamed));
  const commandWords = args.slice(index, index + (args[index] === "stack" ? 2 : 1));
  const command = commandWords.join(" ");
  const rest = args.slice(index + commandWords.length);
  if (command === "up" && globalFlags.length > 0) return ["up"];
  if (FILE_COMMANDS.includes(command))
    return [
      ...commandWords,
      ...[...globalFlags.flat(), ...withoutPullValue(rest)].map((arg) =>
        arg.replace(/^--project-name(?==|$)/, "--name"),
      ),
    ];
  if (LOG_COMMANDS.includes(args.slice(0, 2).join(" "))) return splitShortFlagValues(args);
  if (!PROJECT_COMMANDS.includes(command) && command !== "stack rollback") return args;
  // Only `davit run` needs `--profile`. The other commands act on the deployed services, whichever profile they came
  // from.
  const keptFlags = globalFlags.filter(([flag]) => flag !== "--profile" || command === "run");
  return [...commandWords, ...keptFlags.flat(), ...splitShortFlagValues(rest)];
}

/** Turns `--pull always` into `--pull`, and drops `--pull missing`, which is what davit does anyway. */
function withoutPullValue(args: readonly string[]): readonly string[] {
  const index = args.findIndex((arg) => splitFlag(arg)[0] === "--pull");
  if (index === -1) return args;
  const [, inlineValue] = splitFlag(args[index] ?? "");
  const value = inlineValue ?? args[index + 1];
  const count = inlineValue === undefined ? 2 : 1;
  if (value === "never")
    throw new DavitError("invalid_input", "`davit deploy` does not support --pull never", {
      hint: "set 'pull_policy: never' in the Compose file",
    });
  if (value === "always") return args.toSpliced(index, count, "--pull");
  return value === "missing" ? args.toSpliced(index, count) : args;
}

/** Turns `-n100` and `-uroot` into two arguments each, except after `--`. */
function splitShortFlagValues(args: readonly string[]): readonly string[] {
  const end = args.includes("--") ? args.indexOf("--") : args.length;
  return args.flatMap((arg, index) => (index < end ? /^(-[enpuw])=?(.+)$/s.exec(arg)?.slice(1) : undefined) ?? arg);
}

/** Throws `invalid_input` for a flag of Docker Compose that the command lacks. `args` ends before any `--`. */
export function rejectUnsupportedFlags([command = "", ...args]: readonly string[]): void {
  const hints = Object.hasOwn(UNSUPPORTED_FLAGS, command) ? Object.entries(UNSUPPORTED_FLAGS[command] ?? {}) : [];
  if (PROJECT_COMMANDS.includes(command)) hints.push(["--name", "to name the stack, use -p"]);
  if (command === "run" && args.some((arg, index) => args[index - 1] === "-p" && PORT_MAPPING.test(arg)))
    throw new DavitError("invalid_input", "`davit run` does not support -p with a port", {
      hint: `${USE_PORT_FORWARD}. If this is the name of a stack, use --project-name`,
    });
  for (const [flag = ""] of args.map(splitFlag)) {
    const hint = hints.find(([flags]) => flags.split(" ").includes(flag))?.[1];
    if (hint !== undefined)
      throw new DavitError("invalid_input", `\`davit ${command}\` does not support ${flag}`, { hint });
  }
}

function splitFlag(arg: string): readonly string[] {
  const index = arg.indexOf("=");
  return index === -1 ? [arg] : [arg.slice(0, index), arg.slice(index + 1)];
}
