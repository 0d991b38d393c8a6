// Validates stack names. The names of a stack's services, volumes and networks start with the stack's name. Pure.

const STACK_NAME = /^[a-z0-9][a-z0-9_-]{0,62}$/;

export function isStackName(name: string): boolean {
  return STACK_NAME.test(name);
}

/** Describes the rule, for the end of an error message. */
export const STACK_NAME_RULE = "use 1–63 characters of [a-z0-9_-], starting with a letter or digit";
