// Generates unique, valid Kubernetes names (DNS labels that start with a letter) for Services, claims and other
// objects. Also validates label values and annotation keys. Pure.

/** The format of the names of Services, containers and pod volumes. */
const DNS_LABEL = /^[a-z]([-a-z0-9]*[a-z0-9])?$/;
const SUBDOMAIN = /^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/;
/** The format of a label's value, and of the part of a label or annotation key after the slash. */
const LABEL_VALUE_PATTERN = /^[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$/;

const MAX_DNS_LABEL_LENGTH = 63;
export const MAX_SUBDOMAIN_LENGTH = 253;
/**
 * The maximum length of a workload's name. Kubernetes appends a dash and a 10-character hash to the name of a
 * StatefulSet, and the result must fit into a label value (63 characters).
 */
export const MAX_WORKLOAD_NAME_LENGTH = 52;

export function isDnsLabel(text: string): boolean {
  return text.length <= MAX_DNS_LABEL_LENGTH && DNS_LABEL.test(text);
}

export function isSubdomain(text: string): boolean {
  return text.length <= MAX_SUBDOMAIN_LENGTH && SUBDOMAIN.test(text);
}

/** Checks whether a string is a valid label or annotation key. */
export function isQualifiedName(text: string): boolean {
  const slash = text.indexOf("/");
  return LABEL_VALUE_PATTERN.test(text.slice(slash + 1)) && (slash === -1 || isSubdomain(text.slice(0, slash)));
}

export function isLabelValue(text: string): boolean {
  return text === "" || LABEL_VALUE_PATTERN.test(text);
}

/** Converts a string to the closest valid DNS label of at most `max` characters. */
export function dnsLabel(text: string, max: number = MAX_DNS_LABEL_LENGTH): string {
  const dashed = text.toLowerCase().replaceAll(/[^a-z0-9]+/g, "-");
  const trimmed = dashed.replaceAll(/^-+|-+$/g, "");
  const withLeadingLetter = /^[a-z]/.test(trimmed) ? trimmed : `x-${trimmed}`;
  return withLeadingLetter.slice(0, max).replace(/-+$/, "");
}

/** Allocates unique names. */
export class NameAllocator {
  readonly #usedNames = new Set<string>();
  readonly #maxLength: number;

  constructor(max: number = MAX_DNS_LABEL_LENGTH) {
    this.#maxLength = max;
  }

  has(name: string): boolean {
    return this.#usedNames.has(name);
  }

  /** Allocates the valid form of `text` as a name. Appends a number if the name is already taken. */
  allocate(text: string): string {
    const base = dnsLabel(text, this.#maxLength);
    let name = base;
    for (let number = 2; this.#usedNames.has(name); number += 1) {
      const suffix = `-${number}`;
      name = base.slice(0, this.#maxLength - suffix.length).replace(/-+$/, "") + suffix;
    }
    this.#usedNames.add(name);
    return name;
  }

  /**
   * Allocates names for several strings. Strings that are already valid names are allocated first, so they stay
   * unchanged.
   */
  allocateAll(texts: readonly string[]): ReadonlyMap<string, string> {
    const sorted = [...new Set(texts)].sort();
    const isValid = (text: string): boolean => dnsLabel(text, this.#maxLength) === text;
    const ordered = [...sorted.filter(isValid), ...sorted.filter((text) => !isValid(text))];
    return new Map(ordered.map((text) => [text, this.allocate(text)]));
  }
}

/** Removes the stack prefix from a service or volume name. The result is the name used in the Compose file. */
export function shortName(name: string, stack: string): string {
  return name.startsWith(`${stack}_`) && name.length > stack.length + 1 ? name.slice(stack.length + 1) : name;
}
