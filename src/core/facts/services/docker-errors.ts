// Classifies Docker's error for a container that could not be created or started, or could not run a command.
// Docker reports it only as text. Pure.

const RUNTIME_ERROR_PATTERN = /\b(runc|OCI runtime|shim)\b/;

/** Whether Docker's own iptables chains were deleted, as by `nft flush ruleset`. Only a restart of Docker creates them. */
export function lacksDockerChains(dockerError: string): boolean {
  return dockerError.includes("No chain/target/match by that name");
}

/** Reads the output of a command in a container. The words are those of runc, crun and the shells. */
export function isProgramMissing(output: string): boolean {
  return /executable file .*not found|sh: .*: (command )?not found$/m.test(output);
}

export function startFailureCause(dockerError: string): "container_runtime" | "container_start" {
  const isRuntimeError = RUNTIME_ERROR_PATTERN.test(dockerError) && !dockerError.includes("no space left");
  return isRuntimeError || lacksDockerChains(dockerError) ? "container_runtime" : "container_start";
}
