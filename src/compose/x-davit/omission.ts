// Names the rules by which a function leaves out the files that Git ignores.

/**
 * A function keeps the rule of its creation, so that an unchanged project replaces no task: "none" up to davit 0.4.0,
 * "unused" in 0.5.0, and "public" since.
 */
export type Omission = "none" | "unused" | "public";
/** The values of the variable that records the rule. */
export const OMISSION_VALUES = { unused: "1", public: "public" } as const;
