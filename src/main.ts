// Chooses the role: coordinator (up), agent, runtime of a function, or command line. Everything heavy is imported only by the role that needs it.

import process from "node:process";

/** What the command line needs of the coordinator's code. */
const ofCoordinator = {
  restorer: async () => (await import("./coordinator/main.ts")).createDataRestorer(),
  helpOfUp: async () => (await import("./coordinator/options.ts")).UP_HELP,
};

async function main(argv: readonly string[]): Promise<number> {
  switch (argv[0]) {
    case "up": {
      const { runCoordinator } = await import("./coordinator/main.ts");
      return await runCoordinator(argv.slice(1), async (node, dataDir) => {
        const { runRestore } = await import("./cli/main.ts");
        return await runRestore(node, dataDir, ofCoordinator);
      });
    }
    case "agent": {
      const { runAgent } = await import("../workers/agent/main.ts");
      return await runAgent(argv.slice(1));
    }
    case "run-function": {
      const { runFunction } = await import("../workers/agent/function/main.ts");
      return await runFunction(argv.slice(1));
    }
    default: {
      const { runCli } = await import("./cli/main.ts");
      return await runCli(argv, ofCoordinator);
    }
  }
}

// no top-level await: bytecode, with which a command starts in a quarter of the time, does not allow it.
// Open handles of libraries must not keep a finished command alive.
void main(process.argv.slice(2)).then((code) => process.exit(code));
