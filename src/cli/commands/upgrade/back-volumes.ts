// Finds what a return to an earlier davit would do to volumes. 0.2.0 lacks the safeguards for old data and backups.
// What it would destroy by itself stops the return, and what only a command would destroy gets a warning. Pure.

import type { VolumeView } from "#contract/volumes/volumes.ts";
import type { ErrorDetail } from "#core/base/errors.ts";
import type { ServiceSpec } from "#core/model/services/service-spec.ts";

export function findVolumeProblems(volumes: readonly VolumeView[]): readonly ErrorDetail[] {
  return volumes.flatMap(({ name, hold, backup }) => {
    const where = `volume ${name}`;
    const onHold = hold && {
      where,
      message: `the previous version could start tasks on outdated data, because ${hold.reason}`,
      hint: hold.hint,
    };
    const withProtectedBackups = backup?.hasProtectedBackups && {
      where,
      message: "its backups may have data that it lacks, and the previous version would let 'keep' remove them",
      hint: `remove keep from x-davit.backup, and deploy the stack again. If those backups may go, run davit volume backup ${name} --force instead, until it no longer names any`,
    };
    return [onHold, withProtectedBackups].filter((problem) => problem !== undefined);
  });
}

/** `volumes` is undefined if the coordinator does not answer. */
export function volumeWarnings(volumes: readonly VolumeView[] | undefined): readonly string[] {
  if (volumes === undefined)
    return [
      "the volumes could not be checked. In the previous version, 'keep' also removes the backups that this version protects, and davit volume prune deletes all old data",
    ];
  const withOldData = volumes.filter(({ oldOn, replaced }) => (oldOn ?? replaced) !== undefined);
  const withBackups = volumes.filter(({ backup }) => backup?.repository !== undefined);
  const namesOf = (list: readonly VolumeView[]): string => list.map(({ name }) => name).join(", ");
  return [
    ...(withOldData.length === 0
      ? []
      : [
          `in the previous version, davit volume prune also deletes old data with writes that exist nowhere else, and --all deletes the volumes named NAME.replaced-ID as unused. Export what you need first. This concerns ${namesOf(withOldData)}`,
        ]),
    ...(withBackups.length === 0
      ? []
      : [
          `in the previous version, 'keep' removes old backups even after a volume has lost its data. This concerns ${namesOf(withBackups)}`,
        ]),
  ];
}

/** For a return to davit 0.3.0 or earlier. */
export function mountWarnings(
  services: readonly { readonly spec: ServiceSpec; readonly folderNodes?: readonly string[] }[],
): readonly string[] {
  return services.flatMap(({ spec: { name, template }, folderNodes = [] }) => [
    ...(folderNodes.length === 0
      ? []
      : [
          `in the previous version, ${name} may restart without its data in host folders or in its image's volumes. Save it with davit cp`,
        ]),
    ...(template.container.mounts.some((mount) => mount.kind === "volume" && mount.subpath !== undefined)
      ? [
          `${name} mounts a part of a volume. The previous version needs Docker 26 to start it, and its deployments make local files read-only and nested folders separate`,
        ]
      : []),
  ]);
}
