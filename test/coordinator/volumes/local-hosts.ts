// Runs the coordinator's commands for hosts in a local directory. Each node is a ScriptHost.

import type { VolumeClientInput } from "#coordinator/volumes/clients/volume-client.ts";
import { reasonOf } from "#core/base/errors.ts";
import type { Node } from "#core/model/records.ts";
import type { HostCommands } from "#ports/host-shell.ts";
import { RUNTIME_DIR, STATE_DIR } from "#ssh/base/paths.ts";
import { ScriptHost } from "#test/ssh/script-host.ts";

export class LocalNode extends ScriptHost {
  readonly node: Node;

  constructor(name: string) {
    super();
    this.node = { id: name, name } as Node;
  }
}

export function localHosts(...hosts: readonly LocalNode[]): VolumeClientInput {
  const start = (node: Node, argv: readonly string[]): ReturnType<ScriptHost["start"]> => {
    const host = hosts.find((one) => one.node === node);
    if (host === undefined) throw new Error(`there is no node ${node.name}`);
    const local = (word: string): string =>
      word.replaceAll(STATE_DIR, `${host.root}/state`).replaceAll(RUNTIME_DIR, host.root);
    return host.start(argv.map(local));
  };
  const shell = (node: Node): HostCommands =>
    ({
      exec: async (argv) => {
        const { stdout, error } = await start(node, argv);
        return { exitCode: error === undefined ? 0 : 1, stdout: stdout.toString(), stderr: reasonOf(error ?? "") };
      },
    }) as HostCommands;
  return {
    clusterId: "c",
    ...({} as Pick<VolumeClientInput, "operations" | "peerPipe">),
    shell,
  };
}
