// Names the temporary service of `davit run` after the service that it copies, and reads such names. Pure.

/** A service name has at most 63 characters. This length leaves room for the suffix. */
const MAX_BASE_NAME_CHARS = 52;
const SUFFIX = /-run-[0-9a-z]{6}$/;

export function oneOffName(sourceName: string, id: string): string {
  return `${sourceName.slice(0, MAX_BASE_NAME_CHARS)}-run-${id.slice(-6)}`;
}

/** Returns other names unchanged. */
export function withoutOneOffSuffix(name: string): string {
  return name.replace(SUFFIX, "");
}
