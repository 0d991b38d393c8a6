// Defines the record of a registry login. Types only.

/** The credentials for a registry. `id` is the registry's host. The password is always stored encrypted ("sealed"). */
export type RegistryLogin = {
  readonly id: string;
  readonly index: number;
  readonly username: string;
  readonly sealedPassword: string;
  /** The answer of the registry, if it has refused this login at the last check that reached it. */
  readonly refusal?: string;
};
