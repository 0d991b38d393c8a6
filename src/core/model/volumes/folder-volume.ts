// Chooses names for the volumes that davit creates in place of a Compose file's bind-mounted folders. Pure.

const HASH_CHARACTERS = 8;

/**
 * Returns `preferredName`, with a hash of the folder appended if another volume has that name. `hash` returns SHA-256
 * in hex.
 */
export function unusedVolumeName(
  preferredName: string,
  folder: string,
  usedNames: ReadonlySet<string>,
  hash: (text: string) => string,
): string {
  return usedNames.has(preferredName) ? `${preferredName}-${hash(folder).slice(0, HASH_CHARACTERS)}` : preferredName;
}
