// Converts the mounts of a service to the `volumes` of its pod and the `volumeMounts` of its container. Pure.

import type {
  BindMount,
  ConfigMount,
  FolderMount,
  SecretMount,
  TmpfsMount,
  VolumeMount,
} from "#core/model/services/mounts.ts";
import type { ServiceContext, StackContext } from "../base/context.ts";
import type { ManifestValue } from "../base/manifest.ts";
import { NameAllocator, shortName } from "../base/names.ts";
import { byteQuantity } from "../base/quantities.ts";
import { isSafePath } from "../base/volumes.ts";
import { configKey, configMapName, folderFiles } from "./configs.ts";
import { placeholdersIn } from "./placeholders.ts";
import { addSecretNote, SECRET_KEY, secretName } from "./secrets.ts";

/** The permissions of an emptyDir, with and without the sticky bit. */
const EMPTY_DIR_MODES: ReadonlySet<number> = new Set([0o777, 0o1777]);
const SHM = "/dev/shm";
const FILE_EXTENSION =
  /\.(cfg|conf|cnf|crt|csv|env|htpasswd|ini|json|key|log|pem|properties|sh|sql|toml|txt|xml|ya?ml)$/i;
/** Directories that exist on every Linux node. */
const STANDARD_DIRECTORIES: ReadonlySet<string> = new Set(
  ["", "boot", "dev", "etc", "home", "lib", "lib/modules", "proc", "root", "run", "sys", "tmp", "usr", "var"].map(
    (name) => `/${name}`,
  ),
);
const ENGINE_SOCKET = /\/docker\.sock$/;
const STANDARD_FILES = /^\/etc\/(localtime|timezone|hosts|hostname|resolv\.conf|passwd|group|machine-id|os-release)$/;

export type PodMounts = {
  readonly volumes: readonly ManifestValue[];
  readonly volumeMounts: readonly ManifestValue[];
  /**
   * The volumes for which the StatefulSet creates claims. `volume` is the full name of the Docker volume, and `name` is
   * its name in the pod.
   */
  readonly claimTemplates: readonly { readonly volume: string; readonly name: string }[];
  /** True if the pod uses a claim, either standalone or from a template. */
  readonly hasClaims: boolean;
  /**
   * True if the pod is the only writer of a volume on a node's local disk. Such a pod must
   * stop before its replacement starts.
   */
  readonly hasExclusiveVolume: boolean;
  /** For each shared volume, the services (including this one) whose pods must run on the same node. */
  readonly colocationGroups: readonly (readonly string[])[];
};

export function podMountsOf(stack: StackContext, context: ServiceContext): PodMounts {
  const mounts = new PodMountsBuilder(stack, context);
  for (const mount of context.spec.template.container.mounts) {
    if (mount.target.includes(":")) {
      context.addNote("volumes", `${mount.target}: Kubernetes does not allow a colon in a path`, "use another path");
      continue;
    }
    switch (mount.kind) {
      case "volume":
        mounts.addVolume(mount);
        break;
      case "bind":
        mounts.addBind(mount);
        break;
      case "config":
        mounts.addConfig(mount);
        break;
      case "folder":
        mounts.addFolder(mount);
        break;
      case "secret":
        mounts.addSecret(mount);
        break;
      case "tmpfs":
        mounts.addTmpfs(mount);
        break;
    }
  }
  mounts.addShm();
  return mounts.result();
}

class PodMountsBuilder {
  readonly #stack: StackContext;
  readonly #context: ServiceContext;
  readonly #names = new NameAllocator();
  readonly #namesByKey = new Map<string, string>();
  readonly #volumes: ManifestValue[] = [];
  readonly #volumeMounts: ManifestValue[] = [];
  readonly #claimTemplates: { volume: string; name: string }[] = [];
  #hasClaims = false;
  #hasExclusiveVolume = false;
  readonly #colocationGroups = new Map<string, readonly string[]>();

  constructor(stack: StackContext, context: ServiceContext) {
    this.#stack = stack;
    this.#context = context;
  }

  result(): PodMounts {
    return {
      volumes: this.#volumes,
      volumeMounts: this.#volumeMounts,
      claimTemplates: this.#claimTemplates,
      hasClaims: this.#hasClaims,
      hasExclusiveVolume: this.#hasExclusiveVolume,
      colocationGroups: [...this.#colocationGroups.values()],
    };
  }

  /**
   * Returns the name of the pod volume for `key`, and creates the volume on first use. `buildVolume` returns the
   * volume's entry in the pod, or undefined if it needs none because a claim template provides the volume.
   */
  #ensureVolume(key: string, preferredName: string, buildVolume: (name: string) => ManifestValue): string {
    const existingName = this.#namesByKey.get(key);
    if (existingName !== undefined) return existingName;
    const name = this.#names.allocate(preferredName);
    this.#namesByKey.set(key, name);
    const volume = buildVolume(name);
    if (volume !== undefined) this.#volumes.push(volume);
    return name;
  }

  addVolume(mount: VolumeMount): void {
    const { addNote } = this.#context;
    const plan = this.#stack.volumes.get(mount.volume);
    if (plan === undefined) return;
    const composeName = shortName(mount.volume, this.#stack.stack.name);
    const name = this.#ensureVolume(`volume ${mount.volume}`, composeName, (volumeName) => {
      switch (plan.kind) {
        case "claim":
          this.#hasClaims = true;
          this.#addColocationGroup(plan.colocatedServices);
          if (!plan.isClaimTemplate) return { name: volumeName, persistentVolumeClaim: { claimName: plan.name } };
          this.#claimTemplates.push({ volume: mount.volume, name: volumeName });
          return undefined;
        case "nfs":
          return { name: volumeName, persistentVolumeClaim: { claimName: plan.name } };
        case "directory":
          return {
            name: volumeName,
            hostPath: { path: plan.path, type: plan.shouldCreate ? "DirectoryOrCreate" : "Directory" },
          };
        case "memory":
          return { name: volumeName, emptyDir: { medium: "Memory", sizeLimit: plan.size } };
      }
    });
    if (plan.kind === "claim" && plan.isPinned && (plan.isClaimTemplate || (this.#hasSinglePod && !mount.readOnly)))
      this.#hasExclusiveVolume = true;
    const isValidSubpath =
      mount.subpath === undefined || (isSafePath(`/${mount.subpath}`) && !mount.subpath.startsWith("/"));
    if (!isValidSubpath)
      addNote(
        "volumes",
        `${mount.target}: '${mount.subpath}' is not a path inside the volume`,
        "write it without a leading '/' and without '..'",
      );
    if (mount.noCopy !== true && plan.kind === "claim" && !mount.readOnly)
      addNote(
        "volumes",
        `${mount.target}: a new claim is empty: files of the image are not copied into it`,
        "copy them in an initContainer, or set volume: {nocopy: true} if the service does not need them",
      );
    // If the export creates the claim, mount a subdirectory of it. The root of a new file system contains
    // lost+found, while a new Docker volume is empty.
    const root = plan.kind === "claim" && plan.shouldCreate ? plan.name : undefined;
    const subpath = isValidSubpath ? mount.subpath : undefined;
    const fullSubpath = [root, subpath].filter((part) => part !== undefined).join("/");
    this.#addMount(name, mount.target, mount.readOnly, fullSubpath === "" ? undefined : fullSubpath);
  }

  /** True if the service has at most one pod. */
  get #hasSinglePod(): boolean {
    const { mode } = this.#context.spec;
    return mode.kind === "replicated" && mode.replicas <= 1;
  }

  #addColocationGroup(colocatedServices: readonly string[]): void {
    const { services } = this.#stack;
    const names = colocatedServices
      .flatMap((serviceName) => services.find(({ spec }) => spec.name === serviceName)?.name ?? [])
      .sort();
    if (names.length > 0) this.#colocationGroups.set(names.join(), names);
  }

  addBind(mount: BindMount): void {
    const { addNote, spec } = this.#context;
    const { source, target, readOnly, propagation } = mount;
    if (!isSafePath(source)) {
      addNote("volumes", `${source}: Kubernetes accepts only absolute paths without '..'`, "write the resulting path");
      return;
    }
    if (placeholdersIn(source).length > 0)
      addNote(
        "volumes",
        `${source}: placeholders in the path are not replaced`,
        "mount the parent directory with a subPathExpr",
      );
    if (ENGINE_SOCKET.test(source))
      addNote("volumes", `${source}: most Kubernetes nodes have no Docker engine`, "use the Kubernetes API");
    const name = this.#ensureVolume(
      `bind ${source} ${mount.createSource === true}`,
      `host-${source}`,
      (volumeName) => ({
        name: volumeName,
        hostPath: { path: source, type: hostPathType(mount) },
      }),
    );
    const isPrivileged = spec.template.container.runtime.privileged === true;
    const mountPropagation = PROPAGATIONS[propagation ?? ""];
    const needsPrivileges = mountPropagation === "Bidirectional" && !isPrivileged;
    if (propagation !== undefined && (mountPropagation === undefined || needsPrivileges))
      addNote(
        "volumes",
        `${target}: propagation ${propagation} is not possible`,
        needsPrivileges ? "only privileged services can have it" : "use rslave, rshared or rprivate",
      );
    this.#addMount(name, target, readOnly, undefined, needsPrivileges ? undefined : mountPropagation);
  }

  addConfig(mount: ConfigMount): void {
    this.#addOwnershipNote("configs", mount, "a ConfigMap");
    const key = configKey(mount);
    const mapName = configMapName(mount);
    const name = this.#ensureVolume(`config ${mapName} ${mount.mode}`, mapName, (volumeName) => ({
      name: volumeName,
      configMap: { name: mapName, items: [{ key, path: key, mode: mount.mode & 0o777 }] },
    }));
    this.#addMount(name, mount.target, true, key);
  }

  addSecret(mount: SecretMount): void {
    this.#addOwnershipNote("secrets", mount, "a Secret");
    addSecretNote(this.#context, mount.secret);
    const secret = secretName(mount.secret);
    const items = [{ key: SECRET_KEY, path: SECRET_KEY, mode: mount.mode & 0o777 }];
    const name = this.#ensureVolume(`secret ${secret} ${mount.mode}`, secret, (volumeName) => ({
      name: volumeName,
      secret: { secretName: secret, items },
    }));
    this.#addMount(name, mount.target, true, SECRET_KEY);
  }

  #addOwnershipNote(
    key: string,
    { target, uid = 0, gid = 0 }: ConfigMount | SecretMount,
    resourceDescription: string,
  ): void {
    if (uid === 0 && gid === 0) return;
    this.#context.addNote(
      key,
      `${target} belongs to root, not to ${uid}:${gid}: ${resourceDescription} has no owner`,
      "make the file readable by everyone, or by a group listed in group_add",
    );
  }

  addFolder(mount: FolderMount): void {
    const { mapName, files } = folderFiles(this.#stack, mount, this.#context.addNote);
    const items = files.map(({ key, path, mode }) => ({ key, path, mode }));
    const name = this.#ensureVolume(`folder ${mapName}`, mapName, (volumeName) =>
      items.length === 0
        ? { name: volumeName, emptyDir: {} }
        : { name: volumeName, configMap: { name: mapName, items } },
    );
    this.#addMount(name, mount.target, true);
  }

  addTmpfs({ target, sizeBytes, mode, options = [] }: TmpfsMount): void {
    if (options.length > 0)
      this.#context.addNote(
        "tmpfs",
        `${target}: the options ${options.join(", ")} are not possible: an emptyDir only has a size`,
        "remove them",
      );
    if (mode !== undefined && !EMPTY_DIR_MODES.has(mode))
      this.#context.addNote(
        "tmpfs",
        `${target}: mode ${mode.toString(8)} is not possible: every user in the pod can write`,
        "change it when the container starts",
      );
    this.#addMemoryVolume(target, sizeBytes);
  }

  /** Adds a mount for `shm_size`, unless /dev/shm already has one. */
  addShm(): void {
    const { runtime, mounts } = this.#context.spec.template.container;
    if (runtime.shmSizeBytes === undefined) return;
    if (mounts.some(({ target }) => target === SHM))
      this.#context.addNote("shm_size", `${SHM} has a mount already`, "set the size of that mount");
    else this.#addMemoryVolume(SHM, runtime.shmSizeBytes);
  }

  #addMemoryVolume(target: string, sizeBytes: number | undefined): void {
    const sizeLimit = sizeBytes === undefined || sizeBytes <= 0 ? undefined : byteQuantity(sizeBytes);
    const preferredName = target === SHM ? "shm" : `tmp-${target}`;
    const name = this.#ensureVolume(`tmpfs ${target}`, preferredName, (volumeName) => ({
      name: volumeName,
      emptyDir: { medium: "Memory", sizeLimit },
    }));
    this.#addMount(name, target, false);
  }

  #addMount(name: string, mountPath: string, readOnly: boolean, subPath?: string, mountPropagation?: string): void {
    this.#volumeMounts.push({ name, mountPath, readOnly: readOnly || undefined, subPath, mountPropagation });
  }
}

const PROPAGATIONS: Readonly<Record<string, string>> = {
  private: "None",
  rprivate: "None",
  rslave: "HostToContainer",
  rshared: "Bidirectional",
};

/**
 * Guesses the hostPath type from the source path. "DirectoryOrCreate" creates a missing source as a directory, so that
 * type would be wrong for sockets and files.
 */
function hostPathType({ source, createSource }: BindMount): string | undefined {
  if (source.endsWith(".sock")) return "Socket";
  if (STANDARD_FILES.test(source) || FILE_EXTENSION.test(source)) return "File";
  if (source.startsWith("/dev/")) return undefined;
  if (STANDARD_DIRECTORIES.has(source)) return "Directory";
  return createSource === true ? "DirectoryOrCreate" : "Directory";
}
