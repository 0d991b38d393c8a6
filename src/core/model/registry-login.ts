// The record of a login to a registry. Types only.

/** Credentials of a registry, sealed: never in clear in the store. Key: the registry's host. */
export type RegistryLogin = {
  readonly id: string;
  readonly index: number;
  readonly username: string;
  readonly sealedPassword: string;
};
