// Words the report of paths that lie below or above a volume's mount point, but whose data is not in the volume,
// because the image declares them with VOLUME. Pure.

export function describeOutsidePaths(paths: readonly string[]): string {
  return `the files in ${paths.join(", ")} are not in the volume, because the image declares a separate VOLUME there`;
}

export const OUTSIDE_PATHS_ADVICE =
  "save those files with `davit cp`, mount a named volume at exactly that path, give it its own backup and copies settings, deploy, and copy the files back. If they are not needed, mount a tmpfs there";
