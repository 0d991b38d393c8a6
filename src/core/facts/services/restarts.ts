// Defines the messages for tasks that exited successfully. Both the agent and the CLI show them. Pure.

export const CLEAN_EXIT_MESSAGE = "it ended by itself with exit code 0";
export const CLEAN_EXIT_RESTART_HINT = `${CLEAN_EXIT_MESSAGE}, and its restart policy starts it again: if it is to run once, write restart: on-failure, or make it a job`;
