// Defines what an agent needs for the trial restore of a backup besides the snapshot, and what it answers. Data only.

export type VerifyOptions = object;

export type VerifyResult = { readonly files: number; readonly bytes: number };
