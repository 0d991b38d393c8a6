// Extends DockerEngine to run serverless functions. Their image is nearly empty, and is created locally instead of
// pulled. Each container mounts the host's C libraries and the agent's binary, which contains the JavaScript runtime.
// These mounts use no disk space, and all functions share the same memory pages. The same image is used for the
// container that provides the address and log of a program (a task that systemd runs on the host).

import { existsSync } from "node:fs";
import { chown, stat } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import {
  BUNDLE_FOLDER,
  isServerlessFunction,
  RUNTIME_PATH,
  RUNTIME_SUBCOMMAND,
  RUNTIME_VARIABLES,
} from "#core/model/functions/function.ts";
import type { BindMount } from "#core/model/services/mounts.ts";
import { isProgram } from "#core/model/services/program.ts";
import type { ContainerSpec } from "#core/model/services/service-spec.ts";
import {
  type ContainerRequest,
  type DownloadProgress,
  EngineError,
  type HostPathsByTarget,
  type RegistryLogin,
} from "#ports/container-engine.ts";
import { isEmptyFolder } from "../os/disk.ts";
import type { RunHostCommand } from "../os/run-command.ts";
import { DockerEngine } from "./docker-engine.ts";
import { bodyOf, EngineHttp } from "./http-client.ts";
import { splitReference } from "./image-reference.ts";
import { selinuxConfinesContainers, labelAsExecutable, labelForContainers } from "./selinux.ts";
import { parseProgressOrThrow, readJsonLines } from "./streams.ts";

const NOBODY = 65_534;
/** The libraries that prebuilt native addons expect on every Linux. They are in the same folder as the C library. */
const ADDON_LIBRARIES = [
  "libstdc++.so.6",
  "libgcc_s.so.1",
  "libresolv.so.2",
  "librt.so.1",
  "libutil.so.1",
  "libz.so.1",
];
const IMAGE_FILES = {
  "etc/passwd": "root:x:0:0::/tmp:/nonexistent\nnobody:x:65534:65534::/tmp:/nonexistent\n",
  "etc/group": "root:x:0:\nnogroup:x:65534:\n",
  "etc/nsswitch.conf": "hosts: files dns\n",
};

type VolumeJson = { readonly Driver: string; readonly Mountpoint: string; readonly Options?: object | null };

export class FunctionEngine extends DockerEngine {
  readonly #http: EngineHttp;
  readonly #agentBinaryPath: string;
  readonly #run: RunHostCommand;
  readonly #addressPool: () => string | undefined;
  #libraries: readonly string[] | undefined;

  constructor(socketPath: string, agentBinaryPath: string, run: RunHostCommand, addressPool: () => string | undefined) {
    super(socketPath);
    this.#http = new EngineHttp(socketPath);
    this.#agentBinaryPath = agentBinaryPath;
    this.#run = run;
    this.#addressPool = addressPool;
  }

  override async pullImage(
    image: string,
    login: RegistryLogin | undefined,
    onProgress: (progress: DownloadProgress) => void,
  ): Promise<void> {
    if (!isServerlessFunction({ image }) && !isProgram({ image }))
      return await super.pullImage(image, login, onProgress);
    const { repository, tag } = splitReference(image);
    const call = {
      method: "POST",
      query: { fromSrc: "-", repo: repository, tag },
      archive: (await new Bun.Archive(IMAGE_FILES).blob()).stream(),
      description: `create the image ${image}`,
    } as const;
    // Docker may have been upgraded since the last call.
    await this.#http.negotiateApiVersion();
    for await (const line of readJsonLines(bodyOf(await this.#http.open("/images/create", call), call)))
      parseProgressOrThrow(line, call.description);
  }

  override async createContainer(request: ContainerRequest, configs: HostPathsByTarget): Promise<string> {
    const { task } = request;
    // If SELinux confines containers, the files that they mount need SELinux labels.
    if (selinuxConfinesContainers()) await labelForContainers(this.#run, configs);
    if (!isServerlessFunction(task.container)) return await super.createContainer(request, configs);
    if (selinuxConfinesContainers()) await labelAsExecutable(this.#run, this.#agentBinaryPath);
    await giveEmptyVolumesToUser(this.#http, task.container);
    this.#libraries ??= withAddonLibraries(await findLibraries(this.#run, this.#agentBinaryPath));
    const container = {
      ...task.container,
      env: {
        ...task.container.env,
        [RUNTIME_VARIABLES.addressPool]: this.#addressPool() ?? "",
        [RUNTIME_VARIABLES.service]: task.serviceName,
        [RUNTIME_VARIABLES.stopGraceMs]: String(task.container.stopGraceMs),
      },
      entrypoint: [RUNTIME_PATH, RUNTIME_SUBCOMMAND, BUNDLE_FOLDER],
      mounts: [
        ...task.container.mounts,
        readOnlyBind(this.#agentBinaryPath, RUNTIME_PATH),
        ...this.#libraries.map((path) => readOnlyBind(path, path)),
      ],
    };
    return await super.createContainer({ ...request, task: { ...task, container } }, configs);
  }
}

/**
 * A new volume belongs to root, and a function's image has no folder from which Docker could take another owner.
 * Volumes with data or with driver options keep their owner.
 */
export async function giveEmptyVolumesToUser(http: EngineHttp, { user = "", mounts }: ContainerSpec): Promise<void> {
  const [uid = Number.NaN, gid = uid] = user
    .split(":")
    .map((id) => (/^no(body|group)$/.test(id) ? NOBODY : Number(id)));
  if (!(uid > 0 && gid >= 0)) return;
  for (const mount of mounts) {
    if (mount.kind !== "volume" || mount.readOnly) continue;
    const description = `inspect volume ${mount.volume}`;
    const volume = (await http.json(`/volumes/${encodeURIComponent(mount.volume)}`, {
      description,
    })) as VolumeJson;
    if (volume.Driver !== "local" || Object.keys(volume.Options ?? {}).length > 0) continue;
    const path = volume.Mountpoint;
    if ((await stat(path)).uid === 0 && (await isEmptyFolder(path))) await chown(path, uid, gid);
  }
}

/**
 * Finds a binary's shared libraries with ldd, because their paths differ between distributions and architectures.
 */
export async function findLibraries(run: RunHostCommand, path: string): Promise<readonly string[]> {
  const { exitCode, stdout, stderr } = await run(["ldd", path]);
  if (exitCode === 0) return parseLibraryPaths(stdout);
  throw new EngineError("failed", `cannot find the libraries of a binary: ldd ${path} failed: ${stderr.trim()}`);
}

/** Extracts the paths of the libraries and the loader from the output of ldd. */
export function parseLibraryPaths(output: string): readonly string[] {
  return [...new Set(output.split(/\s+/).filter((word) => word.startsWith("/")))];
}

function withAddonLibraries(paths: readonly string[]): readonly string[] {
  const folders = paths.filter((path) => basename(path) === "libc.so.6").map((path) => dirname(path));
  const libraries = folders.flatMap((folder) => ADDON_LIBRARIES.map((name) => join(folder, name)));
  return [...new Set([...paths, ...libraries.filter((path) => existsSync(path))])];
}

function readOnlyBind(source: string, target: string): BindMount {
  return { kind: "bind", source, target, readOnly: true };
}
