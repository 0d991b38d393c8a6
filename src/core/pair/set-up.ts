// Defines the JSON input and output of `davit standby-host add` and `rm`, which install or remove a standby coordinator
// on a node. The primary coordinator runs these commands with the agent's binary, and sends the JSON on standard input.

export type StandbySetup = {
  readonly clusterId: string;
  /** The content of `secret.key`, in base64. */
  readonly secretKey: string;
  /** The content of MEMBER_FILE, which names the standby's node and its pair (the primary and the standby). */
  readonly memberText: string;
  /** The primary's options of `davit up`, by flag. */
  readonly options: Readonly<Record<string, string>>;
};

/** The last line of the output of `add`, as JSON. */
export type StandbySetupResult = {
  /** The folder for the binaries of other architectures. Absent if the Debian package provides them. */
  readonly binaryFolder?: string;
  /** Sentences for the user. */
  readonly notes: readonly string[];
};

export type StandbyRemoval = { readonly pair: string };

/**
 * The last line of the output of `rm`, as JSON. `keptDataDir` is set if that data folder does not belong to this
 * standby. The command has then changed nothing.
 */
export type StandbyRemovalResult = { readonly keptDataDir?: string };
