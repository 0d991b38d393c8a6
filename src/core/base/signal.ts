// Recognises the signals that container engines accept, for the checks of both Compose files and requests to the API.
// Pure.

const SIGNALS =
  "HUP INT QUIT ILL TRAP ABRT IOT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO POLL PWR SYS RTMIN RTMAX"
    .split(" ")
    .map((name) => `SIG${name}`);

/** Accepts a signal name, with or without SIG, or a number. */
export function isSignal(text: string): boolean {
  if (/^[+-]?\d+$/.test(text)) return Number(text) !== 0;
  const name = `SIG${text.toUpperCase().replace(/^SIG/, "")}`;
  const baseName = name.replace(/(?<=RTMIN)\+([1-9]|1[0-5])$|(?<=RTMAX)-([1-9]|1[0-4])$/, "");
  return SIGNALS.includes(baseName);
}
