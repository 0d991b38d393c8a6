// Words the report of paths that lie below a volume's mount point, but whose data is not in the volume, because the
// image declares them with VOLUME. Pure.

export function describeOutsidePaths(paths: readonly string[]): string {
  return `the files in ${paths.join(", ")} are not in the volume, because the image declares a separate VOLUME there`;
}

export const OUTSIDE_PATHS_ADVICE =
  "save those files with davit cp, mount a volume at exactly that path, deploy, and copy them back. If they are not needed, mount a tmpfs there";
