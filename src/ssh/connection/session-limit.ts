// Lets the sessions of one SSH connection wait their turn. sshd allows only some at once (MaxSessions, ten by default),
// and does not say how many. So a session that it refuses is tried again when another one has closed.

/** ssh2 gives the error of a refused channel the reason code from the protocol. */
function isRefusal(error: unknown): boolean {
  return error instanceof Error && "reason" in error && typeof error.reason === "number";
}

type Session = { once(event: "close", listener: () => void): unknown };

/** Returns a function like `open`, which rejects with a refusal only if no other session could make room. */
export function waitingForFreeSession<Opened extends Session>(open: () => Promise<Opened>): () => Promise<Opened> {
  const waiting: (() => void)[] = [];
  /** The sessions that are open or being opened. */
  let activeCount = 0;
  const release = (): void => {
    activeCount -= 1;
    waiting.shift()?.();
  };
  return async () => {
    for (;;) {
      activeCount += 1;
      try {
        const session = await open();
        session.once("close", release);
        return session;
      } catch (error) {
        if (!isRefusal(error) || activeCount === 1) {
          release();
          throw error;
        }
        activeCount -= 1;
        await new Promise<void>((resolve) => void waiting.push(resolve));
      }
    }
  };
}
