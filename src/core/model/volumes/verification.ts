// Defines what the last successful trial restore of a volume has shown, and names its temporary volumes. Pure.

import { isId } from "../../base/ids.ts";

/** A service, and the hash of the settings with which it was tried. */
export type TrialService = { readonly service: string; readonly templateHash: string };

export type Verification = {
  readonly atMs: number;
  readonly files: number;
  readonly bytes: number;
  /** The services that became ready on the restored files. Without any, only the files were shown to be right. */
  readonly startedServices?: readonly string[];
  /** The services that have started in this trial or an earlier one. The next fails if one of them cannot. */
  readonly expectedStarts?: readonly TrialService[];
};

/** Names the container of a trial and its volume with the restored files. Its other volumes add `-NUMBER`. */
export function trialName(volumeId: string): string {
  return `davit-trial-${volumeId}`;
}

/** Returns the name of the trial that a Docker volume belongs to, if any. */
export function trialOfVolume(name: string): string | undefined {
  const [, id = ""] = /^davit-trial-(\w+)(?:-\d+)?$/.exec(name) ?? [];
  return isId(id) ? trialName(id) : undefined;
}
