// Holds the cluster of one command. The choice is made at its first use, so that a Compose file that the command has
// read before can take part, and so that commands without a coordinator need no valid context.

import { invariant } from "../../core/model/invariant.ts";
import { chooseCluster, type Cluster, type ClusterFlags, isSameCluster } from "./choose-cluster.ts";
import { type Environment, readContexts } from "./saved-contexts.ts";

export class ClusterSelection {
  readonly #flags: ClusterFlags;
  readonly #env: Environment;
  #fileContext: string | undefined;
  #folderContext: string | undefined;
  #chosen: Cluster | undefined;

  constructor(flags: ClusterFlags, env: Environment) {
    this.#flags = flags;
    this.#env = env;
  }

  /** Throws if flags, variables and the Compose file disagree, or if they name an unknown context. */
  get current(): Cluster {
    return (this.#chosen ??= this.#choose());
  }

  /** The cluster, if the command has used it yet. */
  get used(): Cluster | undefined {
    return this.#chosen;
  }

  /** Makes the context of this folder's Compose file the default, for a command that reads no Compose file. */
  preferContext(name: string): void {
    this.#folderContext = name;
  }

  /** Applies `x-davit.context` of the command's Compose file. Call it before the first request to the coordinator. */
  requireContext(name: string | undefined): void {
    this.#folderContext = undefined;
    if (name === undefined) return;
    this.#fileContext = name;
    if (this.#chosen === undefined) return;
    invariant(isSameCluster(this.#chosen, this.#choose()), "a cluster was chosen before the Compose file was read");
  }

  #choose(): Cluster {
    const env = this.#env;
    return chooseCluster({
      flags: this.#flags,
      env,
      fileContext: this.#fileContext,
      folderContext: this.#folderContext,
      readSaved: () => readContexts(env),
    });
  }
}
