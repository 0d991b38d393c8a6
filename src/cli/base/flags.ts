// Defines the usual kinds of flags, so that a command states only what is special about each of its own. `placeholder`
// stands for the value in the help, and `brief` is the flag's description there. Pure.

/** A flag without a value, which is off by default. */
export const booleanFlag = (brief: string) => ({ kind: "boolean", brief, default: false }) as const;

/** An optional flag whose value `parse` checks and converts. */
export const parsedFlag = <Value>(placeholder: string, parse: (text: string) => Value, brief: string) =>
  ({ kind: "parsed", parse, optional: true, placeholder, brief }) as const;

/** An optional flag with a text value. */
export const stringFlag = (placeholder: string, brief: string) => parsedFlag(placeholder, String, brief);

/** Like `stringFlag`, but may be given several times. */
export const repeatableFlag = (placeholder: string, brief: string) =>
  ({ ...stringFlag(placeholder, brief), variadic: true }) as const;
