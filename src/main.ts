// Starts the binary in one of its roles: coordinator (`up`), agent, function runtime, a helper process, or
// CLI. Each role imports its heavy modules only when it runs.

import process from "node:process";

/** The coordinator code that the CLI needs, loaded on demand. */
const coordinatorLoaders = {
  restorer: async () => (await import("#coordinator/main.ts")).createDataRestorer(),
  upCommandHelp: async () => (await import("#coordinator/base/options.ts")).UP_HELP,
};

async function main(argv: readonly string[]): Promise<number> {
  switch (argv[0]) {
    case "up": {
      const { limitMemoryGrowth } = await import("#coordinator/memory-growth.ts");
      limitMemoryGrowth();
      const { runCoordinator } = await import("#coordinator/main.ts");
      return await runCoordinator(argv.slice(1), async (node, dataDir) => {
        const { runRestore } = await import("#cli/main.ts");
        return await runRestore(node, dataDir, coordinatorLoaders);
      });
    }
    case "agent": {
      const { runAgent } = await import("#workers/agent/main.ts");
      return await runAgent(argv.slice(1));
    }
    case "run-function": {
      const { runFunction } = await import("#workers/function/main.ts");
      return await runFunction(argv.slice(1));
    }
    case "log-helper": {
      const { runLogHelper } = await import("#workers/agent/logs/main.ts");
      return await runLogHelper();
    }
    case "copy-helper": {
      const { runCopyHelper } = await import("#workers/agent/copy/main.ts");
      return await runCopyHelper(argv.slice(1));
    }
    case "index-helper": {
      const { runIndexHelper } = await import("#workers/agent/volumes/backup/index-helper.ts");
      return await runIndexHelper();
    }
    case "match-lines": {
      const { runLineMatcher } = await import("#coordinator/monitoring/line-matcher.ts");
      return await runLineMatcher();
    }
    default: {
      const { runCli } = await import("#cli/main.ts");
      return await runCli(argv, coordinatorLoaders);
    }
  }
}

// Top-level await is avoided because Bun's bytecode compilation does not support it, and bytecode cuts start-up time to
// a quarter. The explicit exit is needed because libraries may leave handles open after a command has finished.
void main(process.argv.slice(2)).then((code) => process.exit(code));
