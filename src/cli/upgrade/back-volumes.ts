// Finds what a return to davit 0.2.0 would do to volumes. That version lacks the safeguards for old data and backups.
// What it would destroy by itself stops the return, and what only a command would destroy gets a warning. Pure.

import type { VolumeView } from "../../contract/volumes.ts";
import type { ErrorDetail } from "../../core/model/errors.ts";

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
          `in the previous version, davit volume prune also deletes old data with writes that exist nowhere else, and --all deletes replaced data as unused volumes. Export what you need first. This concerns ${namesOf(withOldData)}`,
        ]),
    ...(withBackups.length === 0
      ? []
      : [
          `in the previous version, 'keep' removes old backups even after a volume has lost its data. This concerns ${namesOf(withBackups)}`,
        ]),
  ];
}
