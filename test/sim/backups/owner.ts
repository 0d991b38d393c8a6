// Acts as the owner of a few stacks with data: sets up the cluster's backup and requests runs, and deploys and moves
// while they are under way. davit may refuse any of it.

import { clusterBackupOf } from "#core/backups/cluster/entries.ts";
import { DavitError } from "#core/base/errors.ts";
import { changeBackup, requestBackup } from "#core/commands/backups/cluster-settings.ts";
import { addImage } from "#core/commands/images/images.ts";
import { deployStack } from "#core/commands/stacks/deploy-stack.ts";
import { moveVolume } from "#core/commands/volumes/volume-transfers.ts";
import type { ServiceSpec, StackSpec } from "#core/model/services/service-spec.ts";
import { SSH_KEY_VARIABLE } from "#core/model/volumes/volume-backup.ts";
import { serviceOf, stackOf } from "#test/fakes/stacks.ts";
import type { SeededRandom } from "../kernel/seeded-random.ts";
import { BACKUP } from "../volumes/run-seed.ts";
import type { CommandRunner } from "../workload/command-runner.ts";
import type { BackedUpCluster } from "./backed-up-cluster.ts";
import { sha256 } from "./memory-blobs.ts";
import type { SimRepository } from "./repository.ts";

const DAY_MS = 86_400_000;
export const REPOSITORY = {
  repository: "sftp:ann@nas.test:/backups",
  login: { [SSH_KEY_VARIABLE]: btoa("key") },
};

/** What stays the same in all releases of a stack. */
export type StackShape = {
  readonly name: string;
  readonly hasFolder: boolean;
  readonly hasStoredImage: boolean;
  /** Further settings of the database's volume. */
  readonly settings: Partial<StackSpec["volumes"][number]>;
  /** The release that adds a service with another volume. */
  readonly growsAt: number;
  lastRelease: number;
};

export function randomShape(name: string, chance: SeededRandom): StackShape {
  return {
    name,
    hasFolder: chance.happens(0.5),
    hasStoredImage: chance.happens(0.5),
    settings: chance.oneOf({}, {}, {}, { backup: BACKUP }, { copy: { everyMs: 60_000 } }),
    growsAt: chance.oneOf(1, 3, Infinity, Infinity),
    lastRelease: 0,
  };
}

export function folderOf({ name }: StackShape): string {
  return `/srv/${name}`;
}

/** A database and its uploads are in different services, so that they often get different nodes. */
function releaseOf(shape: StackShape, release: number): StackSpec {
  const { name: stack, hasFolder, hasStoredImage, settings, growsAt } = shape;
  const service = (name: string, changes: { readonly volume?: string; readonly image?: string }): ServiceSpec => {
    const env = { STACK: stack, SERVICE: `${stack}_${name}`, RELEASE: `${release}` };
    return serviceOf(stack, name, { replicas: 1, env, ...changes });
  };
  const files = service("files", { volume: `${stack}_files` });
  const mounts = [{ kind: "bind", source: folderOf(shape), target: "/files", readOnly: false }] as const;
  const withFolder = { ...files, template: { ...files.template, container: { ...files.template.container, mounts } } };
  const spec = stackOf(stack, [
    service("db", { volume: `${stack}_data` }),
    hasFolder ? withFolder : files,
    service("web", hasStoredImage ? { image: `${stack}:latest` } : {}),
    ...(release >= growsAt ? [service("search", { volume: `${stack}_search` })] : []),
  ]);
  return { ...spec, volumes: spec.volumes.map((volume, at) => (at === 0 ? { ...volume, ...settings } : volume)) };
}

export type OwnerInput = {
  readonly world: BackedUpCluster;
  readonly user: CommandRunner;
  readonly repository: SimRepository;
  readonly shapes: readonly StackShape[];
};

export class Owner {
  readonly #input: OwnerInput;
  readonly #chance: SeededRandom;

  constructor(input: OwnerInput) {
    this.#input = input;
    this.#chance = input.world.cluster.simulation.chance.fork("owner");
  }

  act(): void {
    const { world, repository } = this.#input;
    const { state, simulation } = world.cluster;
    if (this.#chance.happens(0.3)) repository.skippedMs += this.#chance.oneOf(0.3, 1, 3, 40) * DAY_MS;
    const change = (): void => void (this.#chance.happens(0.5) ? this.deploy() : this.#move());
    const kind = this.#chance.oneOf("change", "backup", "change during a backup");
    if (kind === "change" && clusterBackupOf(state) !== undefined) return change();
    void this.backUp();
    if (kind !== "backup") simulation.scheduler.after(this.#chance.between(0, 5_000), undefined, change);
  }

  /** Sets the repository first if there is none, as `davit backup --to` does. */
  async backUp(): Promise<void> {
    const { world, user } = this.#input;
    if (clusterBackupOf(world.cluster.state) === undefined) {
      try {
        await world.backend?.prepareRepository(REPOSITORY);
      } catch (error) {
        if (error instanceof DavitError) return;
        throw error;
      }
      const schedule = { cron: this.#chance.oneOf("* * * * *", "* * * * *", "0 3 * * *"), timezone: "UTC" };
      await user.run("set-backup", changeBackup({ ...REPOSITORY, schedule }));
    }
    await user.run("backup", requestBackup(false));
  }

  async deploy(shape = this.#chance.pick(this.#input.shapes)): Promise<void> {
    const { world, user } = this.#input;
    if (shape === undefined) return;
    if (shape.hasStoredImage) {
      const push = addImage({ name: `${shape.name}:latest` }, world.blobs.push(`${shape.name} ${shape.lastRelease}`));
      // A reference has only the first digits of a digest, which the simulation's own hash leaves at 0.
      await user.run(`push ${shape.name}`, (state, context) => push(state, { ...context, hash: sha256 }));
    }
    const release = ++shape.lastRelease;
    await user.run(`deploy ${shape.name} ${release}`, deployStack(releaseOf(shape, release)));
  }

  async #move(): Promise<void> {
    const { world, user } = this.#input;
    const { state, nodes } = world.cluster;
    const [volume, node] = [this.#chance.pick([...state.volume.values()]), this.#chance.pick(nodes)?.name];
    if (volume === undefined) return;
    await user.run(`move ${volume.name} to ${node}`, moveVolume({ ref: volume.id, node, worldOf: user.worldOf }));
  }
}
