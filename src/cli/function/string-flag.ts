// Defines an optional flag with a text value, for the flags of the function commands. Pure.

export const stringFlag = (placeholder: string, brief: string) =>
  ({ kind: "parsed", parse: String, optional: true, placeholder, brief }) as const;
