// Defines the record of a registry login. Types only.

/** The credentials for a registry. The password is always stored encrypted ("sealed"). Key: the registry's host. */
export type RegistryLogin = {
  readonly id: string;
  readonly index: number;
  readonly username: string;
  readonly sealedPassword: string;
};
