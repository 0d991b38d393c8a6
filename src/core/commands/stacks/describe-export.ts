// Collects what an export of a stack as a Compose project needs: the kept files that describe the services as they run
// now, the changes since then, the mounted files, the stored images and the data. Pure.

import type { ComposeFile } from "#contract/services/service-spec.ts";
import type { ExportedData, ExportedService, MountedFiles, StackExportView } from "#contract/services/stack-export.ts";
import { type ClusterData, clusterDataOf } from "../../backups/cluster/data.ts";
import { LEFT_OUT, type LeftOutCause } from "../../backups/cluster/left-out.ts";
import { byName } from "../../base/compare.ts";
import { DavitError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import { optionalField } from "../../base/optional-field.ts";
import { servicesOfStack } from "../../facts/cluster/deployments.ts";
import { currentVersion, specOf } from "../../facts/services/current-version.ts";
import { currentHistoryOf } from "../../facts/stacks/deployment-history.ts";
import { chooseOrigins } from "../../facts/stacks/service-origins.ts";
import { isWithin } from "../../facts/volumes/host-folders.ts";
import { currentEditOf, isConfiguration } from "../../facts/volumes/sent-files.ts";
import { servicesMounting } from "../../facts/volumes/volume-users.ts";
import type { SecretValue } from "../../model/access/secret.ts";
import type { ServiceOrigin } from "../../model/deployment.ts";
import { FILES_FOLDER, PREVIOUS_FILES_FOLDER } from "../../model/functions/function-files.ts";
import { BUNDLE_FOLDER, isServerlessFunction } from "../../model/functions/function.ts";
import type { Service, Volume } from "../../model/records.ts";
import { isClusterImage, splitDigest, type StoredImage } from "../../model/services/image.ts";
import type { Mount } from "../../model/services/mounts.ts";
import { isProgram, PROGRAM_FOLDER } from "../../model/services/program.ts";
import type { SentFiles } from "../../model/volumes/sent-files.ts";
import { type State, versionKey, volumeByName } from "../../model/world.ts";
import { describeDigestChange } from "../images/image-digests.ts";
import { describeModeChange, describeSpecChange } from "../services/describe-change.ts";

/** `source` is the name of a Docker volume, or a path on the host. */
export type StackData = ExportedData & {
  readonly source: string;
  readonly nodeId: NodeId | undefined;
  readonly volume: Volume | undefined;
  readonly mayPause: boolean;
};

export type ReadableData = StackData & { readonly nodeId: NodeId };

/** A part of the archive of the data at `index`. The last one has no bytes, and comes only if the archive is right. */
export type DataPart = { readonly index: number; readonly bytes: Uint8Array | undefined };

/** The data of a stack cannot be read as it was at one moment. */
export class NoMomentError extends DavitError {
  readonly mayPassLater: boolean;

  constructor(reason: string, mayPassLater: boolean) {
    super("conflict", reason);
    this.mayPassLater = mayPassLater;
  }
}

export type StackExport = Omit<StackExportView, "data"> & {
  readonly data: readonly StackData[];
  readonly images: readonly StoredImage[];
};

/** The files of functions and programs are the results of a build, and have no path in the project. */
const BUILD_FOLDERS = [BUNDLE_FOLDER, FILES_FOLDER, PREVIOUS_FILES_FOLDER, PROGRAM_FOLDER];
/** Backups leave these out, although a node has the data. */
const READABLE_CAUSES: ReadonlySet<LeftOutCause> = new Set(["dump", "edge", "per_replica", "preview"] as const);

/** Throws `not_found` for an unknown stack, and `conflict` if none of its services has a kept file. */
export function describeExport(state: State, stack: string, open: (value: SecretValue) => ComposeFile): StackExport {
  const services = servicesOfStack(state, stack)
    .filter(({ leaving }) => leaving === undefined)
    .toSorted(byName);
  if (services.length === 0)
    throw new DavitError("not_found", `there is no stack '${stack}'`, { hint: "list the stacks: `davit stack ls`" });
  // The previous release deletes the files, because nothing that it knows uses them.
  const origins = new Map(
    [...chooseOrigins(currentHistoryOf(state, stack), services)].filter(([, { file }]) => state.secretValue.has(file)),
  );
  const ids = [...new Set(origins.values().map(({ file }) => file))];
  if (ids.length === 0)
    throw new DavitError("conflict", `cannot export ${stack}: the cluster has no Compose file of it`, {
      hint: "run `davit deploy` once in its project's folder. If nothing has changed, that replaces no task",
    });
  const mountedFiles = mountedFilesOf(state, services);
  const references = [...services.map((one) => specOf(state, one).template.container), ...mountedFiles].map(
    ({ image }) => image,
  );
  const images = [...state.image.values()].filter(({ reference }) => references.includes(reference));
  return {
    files: ids.flatMap((id) => state.secretValue.get(id) ?? []).map(open),
    services: services.map((service) => {
      const origin = origins.get(service.id);
      const file = origin && ids.indexOf(origin.file);
      return { ...describeService(state, service, origin, images), ...optionalField("file", file) };
    }),
    mountedFiles,
    data: stackDataOf(state, stack),
    images,
  };
}

function keyOf({ name, stack }: Service): string {
  return name.startsWith(`${stack}_`) ? name.slice(`${stack}_`.length) : name;
}

function describeService(
  state: State,
  service: Service,
  origin: ServiceOrigin | undefined,
  images: readonly StoredImage[],
): ExportedService {
  const { spec, imageDigest } = currentVersion(state, service);
  const { image, env } = spec.template.container;
  const hasOwnDigest = imageDigest === undefined || isClusterImage(image) || splitDigest(image).digest !== undefined;
  return {
    key: keyOf(service),
    image: hasOwnDigest ? image : `${image}@${imageDigest}`,
    ...optionalField("storedImageName", images.find(({ reference }) => reference === image)?.name),
    variables: Object.keys(env).sort(),
    changes: origin === undefined ? [] : changesSince(state, service, origin),
  };
}

function changesSince(state: State, service: Service, { version, mode }: ServiceOrigin): readonly string[] {
  const [from, to] = [state.serviceVersion.get(versionKey(service.id, version)), currentVersion(state, service)];
  const scaled = to.spec.autoscale === undefined ? describeModeChange(mode, service.mode) : undefined;
  const changes =
    from === undefined
      ? [`version ${version} → ${to.version}`]
      : [...describeDigestChange(from, to), ...describeSpecChange(from.spec, to.spec)];
  return scaled === undefined ? changes : [...changes, scaled];
}

function mountedFilesOf(state: State, services: readonly Service[]): readonly MountedFiles[] {
  const files = services.flatMap((service) => {
    const { container } = specOf(state, service).template;
    const built = isServerlessFunction(container) || isProgram(container) ? BUILD_FOLDERS : [];
    return container.mounts
      .filter(({ kind, target }) => kind !== "folder" || !built.some((folder) => isWithin(target, folder)))
      .flatMap((mount) => filesOfMount(state, mount));
  });
  return [...new Map(files.map((one) => [JSON.stringify(one), one])).values()];
}

function filesOfMount(state: State, mount: Mount): readonly MountedFiles[] {
  if (mount.kind === "folder") return [{ name: mount.name, kind: "folder", ...contentsOf(state, mount) }];
  if (mount.kind === "config") {
    const isExecutable = (mount.mode & 0o111) !== 0;
    return [{ name: mount.name, kind: "file", isExecutable, ...contentsOf(state, { parts: [mount.config] }) }];
  }
  const volume = mount.kind === "volume" ? volumeByName(state, mount.volume) : undefined;
  if (volume?.folder === undefined) return [];
  const { path: name, isFile } = volume.folder;
  const sent = currentEditOf(state, volume) ?? volume.folder;
  if (sent.parts === undefined && sent.digest === undefined) return [];
  return [{ name, kind: isFile ? "volume_file" : "folder", ...contentsOf(state, sent) }];
}

function contentsOf(state: State, { parts, image }: SentFiles): Pick<MountedFiles, "contents" | "image"> {
  if (image !== undefined) return { image };
  if (parts?.every((id) => state.configFile.has(id)) !== true) return {};
  const bytes = parts.map((id) => Buffer.from(state.configFile.get(id)?.data ?? "", "base64"));
  return { contents: Buffer.concat(bytes).toString("base64") };
}

function stackDataOf(state: State, stack: string): readonly StackData[] {
  const found = clusterDataOf(state, { repository: "", included: [], excluded: [], stacks: [] });
  return [...found, ...unreportedVolumes(state, found)]
    .filter((data) => data.services.some((service) => service.stack === stack))
    .map((data) => {
      const { kind, name, node, source, nodeId, volume } = data;
      const services = data.services.filter((service) => service.stack === stack);
      return {
        kind,
        name,
        node,
        ...optionalField("folder", volume?.folder?.path),
        ...optionalField("isFile", volume?.folder?.isFile),
        ...(volume !== undefined && (volume.external || volume.isDeclaredExternal === true) && { isExternal: true }),
        mounts: services.map((one) => ({
          service: keyOf(one),
          ...optionalField("target", targetOf(state, one, data)),
        })),
        ...optionalField("leftOutBecause", leftOutReasonOf(data, stack)),
        source,
        nodeId,
        volume,
        mayPause: volume?.backup?.pause !== false,
      };
    });
}

/** Backups pass over a volume until its node has reported it. An export must not do that in silence. */
function unreportedVolumes(state: State, found: readonly ClusterData[]): readonly ClusterData[] {
  return [...state.volume.values()]
    .filter((volume) => !found.some((data) => data.volume === volume) && !isConfiguration(state, volume))
    .filter(
      ({ perReplica, originalName, driverOpts }) => (perReplica ?? originalName ?? driverOpts["device"]) === undefined,
    )
    .map((volume) => {
      const { name, stack = name } = volume;
      return { kind: "volume", name, source: name, node: "", stack, volume, services: servicesMounting(state, volume) };
    });
}

function leftOutReasonOf({ leftOut, nodeId, services, volume }: ClusterData, stack: string): string | undefined {
  if ((volume?.stack ?? stack) !== stack || services.some((service) => service.stack !== stack))
    return "it is also the data of another stack";
  if (leftOut !== undefined && (nodeId === undefined || !READABLE_CAUSES.has(leftOut))) return LEFT_OUT[leftOut].reason;
  return nodeId === undefined ? "no node has reported any yet" : undefined;
}

function targetOf(state: State, service: Service, { kind, name }: ClusterData): string | undefined {
  if (kind === "image_volume") return name.slice(`${service.name}:`.length);
  const { mounts } = specOf(state, service).template.container;
  return mounts.find((mount) => mount.kind === "volume" && mount.volume === name)?.target;
}
