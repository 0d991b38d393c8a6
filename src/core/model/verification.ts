// Defines what the last successful trial restore of a volume has shown. Data only.

export type Verification = {
  readonly atMs: number;
  readonly files: number;
  readonly bytes: number;
  /** The services that became ready on the restored files. Without any, only the files were shown to be right. */
  readonly startedServices?: readonly string[];
};
