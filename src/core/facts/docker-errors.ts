// Classifies Docker's error for a container that could not be created or started. Docker reports it only as text. Pure.

const RUNTIME_ERROR_PATTERN = /\b(runc|OCI runtime|shim)\b/;

export function startFailureCause(dockerError: string): "container_runtime" | "container_start" {
  const isRuntimeError = RUNTIME_ERROR_PATTERN.test(dockerError) && !dockerError.includes("no space left");
  return isRuntimeError ? "container_runtime" : "container_start";
}
