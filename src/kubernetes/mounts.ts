// Converts the mounts of a service to the `volumes` of its pod and the `volumeMounts` of its container. Pure.

import type {
  BindMount,
  ConfigMount,
  FolderMount,
  SecretMount,
  TmpfsMount,
  VolumeMount,
} from "../core/model/mounts.ts";
import { configKey, configMapName, folderFiles } from "./configs.ts";
import type { ServiceContext, StackContext } from "./context.ts";
import type { Value } from "./manifest.ts";
import { Names, shortName } from "./names.ts";
import { noteSecret, SECRET_KEY, secretName } from "./secrets.ts";
import { placeholdersIn } from "./placeholders.ts";
import { byteQuantity } from "./quantities.ts";
import { isSafePath } from "./volumes.ts";

/** The permissions of an emptyDir, with and without the sticky bit. */
const OPEN_MODES: ReadonlySet<number> = new Set([0o777, 0o1777]);
const SHM = "/dev/shm";
const FILE_ENDING = /\.(cfg|conf|cnf|crt|csv|env|htpasswd|ini|json|key|log|pem|properties|sh|sql|toml|txt|xml|ya?ml)$/i;
/** Directories that exist on every Linux node. */
const DIRECTORIES: ReadonlySet<string> = new Set(
  ["", "boot", "dev", "etc", "home", "lib", "lib/modules", "proc", "root", "run", "sys", "tmp", "usr", "var"].map(
    (name) => `/${name}`,
  ),
);
const ENGINE_SOCKET = /\/docker\.sock$/;
const FILES = /^\/etc\/(localtime|timezone|hosts|hostname|resolv\.conf|passwd|group|machine-id|os-release)$/;

export type PodMounts = {
  readonly volumes: readonly Value[];
  readonly volumeMounts: readonly Value[];
  /** The volumes that the StatefulSet creates claims for: the full name, and the name in the pod. */
  readonly templates: readonly { readonly volume: string; readonly name: string }[];
  /** True if the pod uses a claim, either standalone or from a template. */
  readonly hasClaims: boolean;
  /** True if the pod is the only writer of its data, so it must stop before its replacement starts. */
  readonly isPinned: boolean;
  /** For each shared volume, the services (including this one) whose pods must run on the same node. */
  readonly together: readonly (readonly string[])[];
};

export function podMountsOf(stack: StackContext, context: ServiceContext): PodMounts {
  const mounts = new Mounts(stack, context);
  for (const mount of context.spec.template.container.mounts) {
    if (mount.target.includes(":")) {
      context.note("volumes", `${mount.target}: Kubernetes does not allow a colon in a path`, "use another path");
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

class Mounts {
  readonly #stack: StackContext;
  readonly #context: ServiceContext;
  readonly #names = new Names();
  readonly #byKey = new Map<string, string>();
  readonly #volumes: Value[] = [];
  readonly #volumeMounts: Value[] = [];
  readonly #templates: { volume: string; name: string }[] = [];
  #hasClaims = false;
  #isPinned = false;
  readonly #together = new Map<string, readonly string[]>();

  constructor(stack: StackContext, context: ServiceContext) {
    this.#stack = stack;
    this.#context = context;
  }

  result(): PodMounts {
    return {
      volumes: this.#volumes,
      volumeMounts: this.#volumeMounts,
      templates: this.#templates,
      hasClaims: this.#hasClaims,
      isPinned: this.#isPinned,
      together: [...this.#together.values()],
    };
  }

  /** Returns the name of the pod volume for `key`, and creates the volume on first use. */
  #volume(key: string, wish: string, source: (name: string) => Value): string {
    const known = this.#byKey.get(key);
    if (known !== undefined) return known;
    const name = this.#names.take(wish);
    this.#byKey.set(key, name);
    const made = source(name);
    if (made !== undefined) this.#volumes.push(made);
    return name;
  }

  addVolume(mount: VolumeMount): void {
    const { note } = this.#context;
    const plan = this.#stack.volumes.get(mount.volume);
    if (plan === undefined) return;
    const short = shortName(mount.volume, this.#stack.stack.name);
    const name = this.#volume(`volume ${mount.volume}`, short, (own) => {
      switch (plan.kind) {
        case "claim":
          this.#hasClaims = true;
          this.#keepTogether(plan.mates);
          if (!plan.isTemplate) return { name: own, persistentVolumeClaim: { claimName: plan.name } };
          this.#templates.push({ volume: mount.volume, name: own });
          return undefined;
        case "nfs":
          return { name: own, persistentVolumeClaim: { claimName: plan.name } };
        case "directory":
          return { name: own, hostPath: { path: plan.path, type: plan.isMade ? "DirectoryOrCreate" : "Directory" } };
        case "memory":
          return { name: own, emptyDir: { medium: "Memory", sizeLimit: plan.size } };
      }
    });
    if (plan.kind === "claim" && plan.isPinned && (plan.isTemplate || (this.#isOnly && !mount.readOnly)))
      this.#isPinned = true;
    const isInside = mount.subpath === undefined || (isSafePath(`/${mount.subpath}`) && !mount.subpath.startsWith("/"));
    if (!isInside)
      note(
        "volumes",
        `${mount.target}: '${mount.subpath}' is not a path inside the volume`,
        "write it without / and ..",
      );
    if (mount.noCopy !== true && plan.kind === "claim" && !mount.readOnly)
      note(
        "volumes",
        `${mount.target}: a new claim is empty: files of the image are not copied into it`,
        "copy them in an initContainer, or set volume: {nocopy: true} if the service does not need them",
      );
    // Use a subdirectory, because the root of a new file system contains lost+found, while a new Docker volume is
    // empty.
    const root = plan.kind === "claim" && plan.isMade ? plan.name : undefined;
    const subpath = isInside ? mount.subpath : undefined;
    const inside = [root, subpath].filter((part) => part !== undefined).join("/");
    this.#mount(name, mount.target, mount.readOnly, inside === "" ? undefined : inside);
  }

  /** True if the service has at most one pod. */
  get #isOnly(): boolean {
    const { mode } = this.#context.spec;
    return mode.kind === "replicated" && mode.replicas <= 1;
  }

  #keepTogether(mates: readonly string[]): void {
    const { services } = this.#stack;
    const names = mates.flatMap((mate) => services.find(({ spec }) => spec.name === mate)?.name ?? []).sort();
    if (names.length > 0) this.#together.set(names.join(), names);
  }

  addBind(mount: BindMount): void {
    const { note, spec } = this.#context;
    const { source, target, readOnly, propagation } = mount;
    if (!isSafePath(source)) {
      note("volumes", `${source}: Kubernetes accepts only absolute paths without ..`, "write the resulting path");
      return;
    }
    if (placeholdersIn(source).length > 0)
      note(
        "volumes",
        `${source}: placeholders in the path are not replaced`,
        "mount the parent directory with a subPathExpr",
      );
    if (ENGINE_SOCKET.test(source))
      note("volumes", `${source}: most Kubernetes nodes have no Docker engine`, "use the Kubernetes API");
    const name = this.#volume(`bind ${source} ${mount.createSource === true}`, `host-${source}`, (own) => ({
      name: own,
      hostPath: { path: source, type: hostPathType(mount) },
    }));
    const isPrivileged = spec.template.container.runtime.privileged === true;
    const known = PROPAGATIONS[propagation ?? ""];
    const isRefused = known === "Bidirectional" && !isPrivileged;
    if (propagation !== undefined && (known === undefined || isRefused))
      note(
        "volumes",
        `${target}: propagation ${propagation} is not possible`,
        isRefused ? "only privileged services can have it" : "use rslave, rshared or rprivate",
      );
    this.#mount(name, target, readOnly, undefined, isRefused ? undefined : known);
  }

  addConfig(mount: ConfigMount): void {
    this.#noteOwner("configs", mount, "a ConfigMap");
    const key = configKey(mount);
    const map = configMapName(mount);
    const name = this.#volume(`config ${map} ${mount.mode}`, map, (own) => ({
      name: own,
      configMap: { name: map, items: [{ key, path: key, mode: mount.mode & 0o777 }] },
    }));
    this.#mount(name, mount.target, true, key);
  }

  addSecret(mount: SecretMount): void {
    this.#noteOwner("secrets", mount, "a Secret");
    noteSecret(this.#context, mount.secret);
    const secret = secretName(mount.secret);
    const items = [{ key: SECRET_KEY, path: SECRET_KEY, mode: mount.mode & 0o777 }];
    const name = this.#volume(`secret ${secret} ${mount.mode}`, secret, (own) => ({
      name: own,
      secret: { secretName: secret, items },
    }));
    this.#mount(name, mount.target, true, SECRET_KEY);
  }

  #noteOwner(key: string, { target, uid = 0, gid = 0 }: ConfigMount | SecretMount, object: string): void {
    if (uid === 0 && gid === 0) return;
    this.#context.note(
      key,
      `${target} belongs to root, not to ${uid}:${gid}: ${object} has no owner`,
      "make it readable for all, or for a group of group_add",
    );
  }

  addFolder(mount: FolderMount): void {
    const { map, files } = folderFiles(this.#stack, mount, this.#context.note);
    const items = files.map(({ key, path, mode }) => ({ key, path, mode }));
    const name = this.#volume(`folder ${map}`, map, (own) =>
      items.length === 0 ? { name: own, emptyDir: {} } : { name: own, configMap: { name: map, items } },
    );
    this.#mount(name, mount.target, true);
  }

  addTmpfs({ target, sizeBytes, mode, options = [] }: TmpfsMount): void {
    if (options.length > 0)
      this.#context.note(
        "tmpfs",
        `${target}: the options ${options.join(", ")} are not possible: an emptyDir only has a size`,
        "remove them",
      );
    if (mode !== undefined && !OPEN_MODES.has(mode))
      this.#context.note(
        "tmpfs",
        `${target}: mode ${mode.toString(8)} is not possible: every user in the pod can write`,
        "change it when the container starts",
      );
    this.#memory(target, sizeBytes);
  }

  /** Adds a mount for `shm_size`, unless /dev/shm already has one. */
  addShm(): void {
    const { runtime, mounts } = this.#context.spec.template.container;
    if (runtime.shmSizeBytes === undefined) return;
    if (mounts.some(({ target }) => target === SHM))
      this.#context.note("shm_size", `${SHM} has a mount already`, "set the size of that mount");
    else this.#memory(SHM, runtime.shmSizeBytes);
  }

  #memory(target: string, sizeBytes: number | undefined): void {
    const sizeLimit = sizeBytes === undefined || sizeBytes <= 0 ? undefined : byteQuantity(sizeBytes);
    const wish = target === SHM ? "shm" : `tmp-${target}`;
    const name = this.#volume(`tmpfs ${target}`, wish, (own) => ({
      name: own,
      emptyDir: { medium: "Memory", sizeLimit },
    }));
    this.#mount(name, target, false);
  }

  #mount(name: string, mountPath: string, readOnly: boolean, subPath?: string, mountPropagation?: string): void {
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
 * Guesses the hostPath type. A missing source would be created as a directory, which is wrong for sockets and files.
 */
function hostPathType({ source, createSource }: BindMount): string | undefined {
  if (source.endsWith(".sock")) return "Socket";
  if (FILES.test(source) || FILE_ENDING.test(source)) return "File";
  if (source.startsWith("/dev/")) return undefined;
  if (DIRECTORIES.has(source)) return "Directory";
  return createSource === true ? "DirectoryOrCreate" : "Directory";
}
