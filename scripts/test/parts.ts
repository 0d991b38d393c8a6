// Lists the parts of the test suite, and the parts that each command runs. Every test file belongs to exactly one part.

type Common = {
  readonly name: string;
  /** What the part needs beyond npm's packages. `root` includes the Debian packages that scripts/setup.mjs installs. */
  readonly needs?: "root" | "lab";
  /** It runs beside the other parts, and gets only the CPU time that virtual hosts leave. */
  readonly isBackground?: true;
};
/** A program that counts as one test. */
export type ProgramPart = Common & { readonly kind: "program"; readonly argv: readonly string[] };
export type VitestPart = Common & {
  readonly kind: "vitest";
  readonly config: string;
  /** A file belongs to the last part with a matching pattern. */
  readonly patterns: readonly string[];
  readonly hasOwnNetwork?: true;
};
export type Part = ProgramPart | VitestPart;

function program(name: string, command: string, options: Omit<Common, "name"> = {}): ProgramPart {
  return { kind: "program", name, argv: command.split(" "), ...options };
}

function unit(name: string, ...patterns: readonly string[]): VitestPart {
  return { kind: "vitest", name, config: "vitest.config.ts", patterns };
}

function browser(name: string, pattern: string): VitestPart {
  return { ...unit(name, pattern), config: "test/config/browser.ts", needs: "root", hasOwnNetwork: true };
}

function simulation(name: string, pattern: string): VitestPart {
  return { ...unit(name, pattern), config: "test/config/sim.ts", isBackground: true };
}

function lab(name: string, config: string, ...patterns: readonly string[]): VitestPart {
  return { ...unit(name, ...patterns), config: `test/config/${config}.ts`, needs: "lab" };
}

const QUICK_TOOLS: readonly ProgramPart[] = [
  program("format", "oxfmt --check"),
  program("lint", "oxlint"),
  program("shell", "bun scripts/check-shell.ts"),
  program("types", "tsc --noEmit"),
  program("page-types", "tsc --project src/dashboard/page"),
];

/** The searches for unused code need only one core, so they run beside the others. */
const TOOLS: readonly ProgramPart[] = [
  ...QUICK_TOOLS,
  program("unused", "knip --no-progress", { isBackground: true }),
  program("test-only", "knip --no-progress --production --include files,exports,types", { isBackground: true }),
  program("methods", "bun scripts/unused-methods.ts", { isBackground: true }),
];

const SWEEP = "bun scripts/sim.ts --workers 2 --progress --seed new";

export const PARTS: readonly Part[] = [
  ...TOOLS,
  unit("unit", "test/**"),
  unit("api", "test/{api,dashboard,docker-api,released}/**"),
  // These run whole commands, simulate whole clusters, try thousands of random inputs, or start other programs.
  unit(
    "slow-unit",
    "test/{cli,coordinator,dangers,remedies,ssh,store}/**",
    "test/core/plan/random-worlds.*",
    "test/sim/*",
    "test/sim/pair/*",
    "test/compose/hostile.*",
    "test/{compose,kubernetes}/properties.*",
    "test/function/{files,frameworks,programs,servers,stopping}.*",
    "test/function-build/**",
    "test/packages/install-{packages,script}.*",
    "test/packages/{release-folder,smoke}.*",
  ),
  {
    ...unit(
      "root-unit",
      "test/agent/state/full-disk-writes.*",
      "test/agent/volumes/*/{archives,moment,transfer}.*",
      "test/coordinator/volumes/clients/restic-*",
      "test/store/durability.*",
    ),
    needs: "root",
  },
  browser("browser", "test/browser/*"),
  browser("quick-browser", "test/browser/use.*"),
  simulation("seeds", "test/sim/seeds/*"),
  simulation("more-seeds", "test/sim/seeds/more-seeds.*"),
  lab("lab", "lab", "test/lab/**"),
  lab("quick-stories", "lab", "test/lab/services/{compose,services}.*"),
  lab("stories", "lab", "test/lab/access/secrets.*", "test/lab/functions/functions.*"),
  // These lose hosts, take minutes or measure time.
  lab(
    "long",
    "long-lab",
    "test/lab/access/confined-with-admin.*",
    "test/lab/backups/{volume-backup,volume-lost-backups,volume-moments,volume-pending-restore,volume-trials}.*",
    "test/lab/backups/{pause-behind-traefik,pauses}.*",
    "test/lab/cluster/{coordinator-restore,shared-binary}.*",
    "test/lab/functions/{function-restore,function-updates}.*",
    "test/lab/images/{from-other-node,intended-release,pipeline}.*",
    "test/lab/network/{balancer,crashing-request,haproxy,network-ingress,port-80-taken,proxy-rules}.*",
    "test/lab/nodes/{edge,edge-outage,faults,init,init-keys,init-logins,new-docker,rate-limit,reboot,replace-host}.*",
    "test/lab/nodes/{cluster-dangers,slow-login,ssh-changes,ssh-join,start-order}.*",
    "test/lab/rollouts/{bad-versions,network-updates,rollouts,update-data,update-failures,whole-deployments}.*",
    "test/lab/rollouts/{like-old-task,outcomes,stack-dangers}.*",
    "test/lab/services/{first-deployment,one-time-runs,one-writer,restarts,service-recovery,slow-starts}.*",
    "test/lab/upgrade/upgrade-{all-data,edits,folders,known-folders,older,restarts}.*",
    "test/lab/volumes/{configuration,data-guards,local-data,node-data,replica-volumes,volume-copies}.*",
    "test/lab/volumes/{volume-earlier-data,volume-hold,volumes}.*",
    "test/lab/volumes/{edits,edits-large,existing-data,missing-data,ordinary-data,renamed-data}.*",
  ),
  lab("takeover-upgrade", "long-lab", "test/lab/standby/takeover.*", "test/lab/upgrade/upgrade.*"),
  lab("plain-updates", "long-lab", "test/lab/rollouts/plain-updates.*"),
  lab("quick-releases", "long-lab", "test/lab/rollouts/quick-releases.*"),
  lab("database-backups", "long-lab", "test/lab/backups/database-backups.*"),
  lab("rebuild", "long-lab", "test/lab/rebuild/*"),
  lab("quick-rebuild", "long-lab", "test/lab/rebuild/quick-rebuild.*"),
  lab("undo", "long-lab", "test/lab/undo/*"),
  lab("quick-undo", "long-lab", "test/lab/undo/quick-undo.*"),
  // Details, and many repetitions.
  lab(
    "extended",
    "long-lab",
    "test/lab/backups/{backup-logins,many-backups,one-view,restic-limits,sftp-backups,snapshot-files}.*",
    "test/lab/cluster/packages.*",
    "test/lab/cluster/packages-download.*",
    "test/lab/monitoring/usage.*",
    "test/lab/services/{compose-export,export-moment}.*",
    "test/lab/network/{network-kernel,network-mesh,network-peers,network-sites,network-sleep,pebble}.*",
    "test/lab/network/outside-names.*",
    "test/lab/nodes/{edge-ipv6,retire-host,runaway-disk,site-outage,small-host,ssh-links}.*",
    "test/lab/rollouts/{many-releases,many-updates,network-pools}.*",
    "test/lab/services/{placement,scheduling,task-life}.*",
    "test/lab/standby/standby-space.*",
    "test/lab/upgrade/{host-ties-upgrade,hostname-upgrade,upgrade-backups,upgrade-mounts}.*",
    "test/lab/volumes/host-ties.*",
  ),
  // This adds swap to the machine for its duration.
  lab("sleep", "long-lab", "test/lab/sleep/*", "test/lab/network/stack-holding.*"),
  lab("tutorial", "tutorial", "test/lab/tutorial/*"),
  lab("examples", "tutorial", "test/lab/tutorial/examples.*"),
  lab("rented", "tutorial", "test/lab/tutorial/rented.*"),
  lab("bad-days", "tutorial", "test/lab/tutorial/bad-days*"),
  unit("workflows", "test/packages/actionlint.*"),
  program("package", "bun scripts/package.ts"),
  program("smoke", "bun scripts/smoke.ts"),
  program("demo", "bun scripts/demo.ts --once", { needs: "lab" }),
  lab("standby", "standby", "test/lab/standby/{failures,kills,packages,two-machines,upgrade}.*"),
  lab("address", "address", "test/lab/address/*"),
  lab("swarm", "swarm", "test/lab/swarm/*"),
  lab("apps", "apps", "test/lab/apps/*"),
  lab("quick-apps", "apps", "test/lab/apps/quick.*"),
  lab("postgres", "postgres", "test/lab/postgres/*"),
  lab("web", "web", "test/lab/web/*"),
  lab("kernel", "kernel", "test/lab/kernel/*"),
  program("chaos", "bun test/lab/chaos/main.ts --minutes 60", { needs: "lab" }),
  program("months", "bun test/sim/months/main.ts"),
  program("mutants", "bun scripts/sim-mutants.ts"),
  program("new-seeds", `${SWEEP} --seeds 1000`),
  ...["pair", "sites", "volumes"].map((kind) => program(`new-seeds-${kind}`, `${SWEEP} --seeds 300 --${kind}`)),
];

const COMMANDS: ReadonlyMap<string, readonly string[]> = new Map([
  ["check", [...QUICK_TOOLS.map(({ name }) => name), "unit"]],
  ["test", ["unit", "api", "quick-browser", "quick-stories"]],
  ["release", PARTS.map(({ name }) => name)],
  ["long", ["seeds", "long", "takeover-upgrade", "plain-updates", "database-backups"]],
  ["extended", ["more-seeds", "extended"]],
  ...["kernel", "standby", "swarm", "tutorial"].map((name): [string, string[]] => [name, [name]]),
]);

/** A part, with those of its test files that are to run. */
export type Step = { readonly part: Part; readonly files: readonly string[]; readonly isWholePart: boolean };

function partOf(file: string): Part | undefined {
  return PARTS.findLast(
    (part) => part.kind === "vitest" && part.patterns.some((pattern) => new Bun.Glob(pattern).match(file)),
  );
}

/** Returns the test files that run with a configuration in test/config. A folder can have files of several. */
export function filesOfConfig(name: string): string[] {
  return [...new Bun.Glob("test/**/*.test.ts").scanSync()].filter((file) => {
    const part = partOf(file);
    return part?.kind === "vitest" && part.config === `test/config/${name}.ts`;
  });
}

/** Each given word is `tools`, a part, or a piece of the path of test files. Without words, all of the command runs. */
export function selectSteps(command: string, given: readonly string[], testFiles: readonly string[]): readonly Step[] {
  const words = given.flatMap((word) => (word === "tools" ? TOOLS.map(({ name }) => name) : word));
  const usual = COMMANDS.get(command);
  if (usual === undefined) throw new Error(`the command must be one of ${[...COMMANDS.keys()].join(", ")}`);
  const names = PARTS.map(({ name }) => name);
  const chosenFiles = words
    .filter((word) => !names.includes(word))
    .flatMap((word) => {
      const found = testFiles.filter((file) => `./${file}`.includes(word));
      if (found.length === 0) throw new Error(`'${word}' is no test file and no part. The parts: ${names.join(", ")}`);
      return found;
    });
  const filesByPart = Map.groupBy(testFiles, partOf);
  return PARTS.flatMap((part) => {
    const all = filesByPart.get(part) ?? [];
    if ((words.length === 0 ? usual : words).includes(part.name)) return { part, files: all, isWholePart: true };
    const files = all.filter((file) => chosenFiles.includes(file));
    return files.length === 0 ? [] : { part, files, isWholePart: false };
  });
}
