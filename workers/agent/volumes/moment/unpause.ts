// Resumes a container that `docker pause` has paused, also if the pause has caught the start of a command, such as a
// health check. That command holds a lock of the container's runtime until it has started, and `docker unpause` waits for
// this lock for ever. So the container's cgroup is thawed directly. Docker then still counts the container as paused, and
// resumes only a frozen one. So the cgroup is frozen again for another attempt.

/** Each attempt waits longer, because Docker may only be slow. */
const ATTEMPT_TIMEOUTS_MS = [2_000, 5_000, 30_000] as const;

export interface PausedContainer {
  /** Runs `docker unpause`, and stops waiting for it after `timeoutMs`. */
  unpause(timeoutMs: number): Promise<"resumed" | "refused" | "timeout">;
  /** Asks Docker, which answers only after an earlier `docker unpause` has ended. */
  isPaused(): Promise<boolean>;
  /** Writes to the container's cgroup, without Docker. */
  setFrozen(isFrozen: boolean): void;
}

/** Returns whether Docker has resumed the container. A cgroup that this function has frozen never stays frozen. */
export async function unpause(container: PausedContainer): Promise<boolean> {
  for (const [attempt, timeoutMs] of ATTEMPT_TIMEOUTS_MS.entries()) {
    if (attempt > 0) container.setFrozen(true);
    const result = await container.unpause(timeoutMs);
    if (result === "resumed") return true;
    // The container has ended, or somebody else has resumed it.
    if (result === "refused" && attempt === 0) return false;
    container.setFrozen(false);
    if (!(await container.isPaused())) return true;
  }
  return false;
}
