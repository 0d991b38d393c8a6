// Validates image names. The Compose loader and the API share this rule. Pure.

const IMAGE_PATTERN =
  /^(?:(?:[a-z0-9.-]+|\[[0-9a-f:]+\])(?::\d+)?\/)?[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*(?:\/[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*)*(?::\w[\w.-]{0,127})?(?:@[a-z0-9+._-]+:[0-9a-f]{32,})?$/i;

/**
 * Whether the text is a valid image reference (registry, path, tag, digest). The path must not contain capital letters.
 */
export function isImageName(text: string): boolean {
  if (text.length > 1_024 || !IMAGE_PATTERN.test(text)) return false;
  const [name = ""] = text.split("@");
  const path = /^[^/]*[.:][^/]*\/|^localhost\//i.test(name) ? name.slice(name.indexOf("/") + 1) : name;
  const [untagged = ""] = path.split(":");
  return untagged === untagged.toLowerCase();
}
