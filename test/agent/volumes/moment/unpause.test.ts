// Tests how a paused container is resumed, with a model of Docker and of the container's cgroup.

import { expect, test } from "vitest";
import { type PausedContainer, unpause } from "#workers/agent/volumes/moment/unpause.ts";

/** Docker resumes only a frozen container, and waits while a command that the pause has caught is still frozen. */
function containerWith(changes: Partial<Record<"isPaused" | "hasCaughtCommand" | "isDockerHung", boolean>>) {
  const state = { isPaused: true, isFrozen: true, hasCaughtCommand: false, isDockerHung: false, ...changes };
  const container: PausedContainer = {
    unpause: async () => {
      if (state.hasCaughtCommand || state.isDockerHung) return "timeout";
      if (!state.isPaused || !state.isFrozen) return "refused";
      state.isPaused = state.isFrozen = false;
      return "resumed";
    },
    isPaused: async () => state.isPaused,
    setFrozen: (isFrozen) => {
      state.isFrozen = isFrozen;
      state.hasCaughtCommand &&= isFrozen;
    },
  };
  return { state, container };
}

test.each([false, true])("a container is resumed (the pause has caught a command: %s)", async (hasCaughtCommand) => {
  const { state, container } = containerWith({ hasCaughtCommand });
  expect(await unpause(container)).toBe(true);
  expect(state).toMatchObject({ isPaused: false, isFrozen: false });
});

test("a container runs again even if Docker never answers", async () => {
  const { state, container } = containerWith({ isDockerHung: true });
  expect(await unpause(container)).toBe(false);
  expect(state.isFrozen).toBe(false);
});

test("a container that was already resumed and has gone into light sleep stays frozen", async () => {
  const { state, container } = containerWith({ isPaused: false });
  expect(await unpause(container)).toBe(false);
  expect(state.isFrozen).toBe(true);
});
