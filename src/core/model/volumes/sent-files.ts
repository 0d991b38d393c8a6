// Defines the files that deployments have sent for the volume of a writable `./file` or `./folder`. Pure.

/** The fields are those of `VolumeSpec.folder`. Old records have no digest. */
export type SentFiles = { readonly parts?: readonly string[]; readonly image?: string; readonly digest?: string };

/** Files that were sent after the first ones. When no version has them any more, only their digest stays. */
export type VolumeEdit = SentFiles & {
  readonly id: string;
  readonly digest: string;
  /** Set if its nodes note each file, which a rollback needs after a task's write. The previous release did not. */
  readonly isMerged?: true;
};

/** All that is needed to tell whether a task has written to a volume. */
export type KnownFiles = {
  /** The digests of all files that were sent. */
  readonly digests: readonly string[];
  /** The paths in the volume at which an empty file or directory is created for another mount. */
  readonly mountPoints: readonly string[];
};

/** `sent`: a copy has exactly the files of one deployment. `written`: it has anything else. */
export type CopyContent = "sent" | "written";

/** The files that a volume gets before a task starts. What tasks have written stays. */
export type WantedFiles = KnownFiles & { readonly digest: string; readonly isFile?: true };

export type WithSentFiles = { readonly folder?: SentFiles; readonly edits?: readonly VolumeEdit[] };

/** Returns all files that deployments have sent for a volume, oldest first. */
export function allSentFilesOf({ folder, edits = [] }: WithSentFiles): readonly SentFiles[] {
  return folder === undefined ? [] : [folder, ...edits];
}

/** Returns the IDs of the configs that hold these files. */
export function sentPartsOf(volume: WithSentFiles): readonly string[] {
  return allSentFilesOf(volume).flatMap(({ parts = [] }) => parts);
}
