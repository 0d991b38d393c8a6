// Selects the cluster that a command acts on. The selection is lazy, for two reasons: the command may first read a
// Compose file that names a cluster, and commands that need no coordinator must work without a valid context (a saved
// cluster name).

import { invariant } from "#core/base/invariant.ts";
import { chooseCluster, type Cluster, type ClusterFlags, isSameCluster } from "./choose-cluster.ts";
import { type Environment, readContexts } from "./saved-contexts.ts";

export class ClusterSelection {
  readonly #flags: ClusterFlags;
  readonly #env: Environment;
  /** The context named in the Compose file that the command reads. */
  #fileContext: string | undefined;
  /** The context named in the current folder's Compose file. It is only a default. */
  #folderContext: string | undefined;
  #chosen: Cluster | undefined;

  constructor(flags: ClusterFlags, env: Environment) {
    this.#flags = flags;
    this.#env = env;
  }

  /**
   * The selected cluster. Throws if flags, environment variables and the Compose file disagree, or if they name an
   * unknown context.
   */
  get current(): Cluster {
    return (this.#chosen ??= this.#choose());
  }

  get isChosenByFlag(): boolean {
    return (this.#flags.host ?? this.#flags.contextName) !== undefined;
  }

  /** The selected cluster, or undefined if the command has not needed one yet. */
  get currentIfSelected(): Cluster | undefined {
    return this.#chosen;
  }

  /**
   * Sets the default context to the one named in the current folder's Compose file. This method is for commands that
   * do not otherwise read a Compose file.
   */
  setDefaultContext(name: string): void {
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
      composeFileContext: this.#fileContext,
      currentFolderContext: this.#folderContext,
      readSavedContexts: () => readContexts(env),
    });
  }
}
