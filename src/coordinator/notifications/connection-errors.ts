// Explains why a connection to a notification channel failed. Error messages from libraries contain the channel's host
// name and URL, which are secret. So this module only searches those messages and never passes them on.

/** The time limit for a request, and for each step of an SMTP session. */
export const SEND_TIMEOUT_MS = 10_000;

const EXPLANATIONS: readonly (readonly [RegExp, string])[] = [
  [/ENOTFOUND|EAI_AGAIN|EDNS|DNSResolve|FailedToOpenSocket/, "the host name cannot be resolved"],
  [/ECONNREFUSED|ConnectionRefused|EHOSTUNREACH|ENETUNREACH/, "the server refuses the connection or cannot be reached"],
  [/TimeoutError|ETIMEDOUT/, `the server did not answer within ${SEND_TIMEOUT_MS / 1_000} s`],
  [
    /CERT|SELF_SIGNED|UNABLE_TO_VERIFY|certificate/,
    "the server's TLS certificate is not trusted, has expired or has another name",
  ],
  [/TLS|SSL|EPROTO\b/, "the TLS handshake failed; check the scheme and the port of the address"],
  [/ECONNRESET|ConnectionClosed|ECONNECTION|EPIPE/, "the server closed the connection"],
];

export function describeConnectionError(error: unknown): string {
  const { name = "", code = "", message = "" }: Partial<NodeJS.ErrnoException> = error instanceof Error ? error : {};
  const explain = (text: string): string | undefined => EXPLANATIONS.find(([pattern]) => pattern.test(text))?.[1];
  return (
    explain(`${name} ${code}`) ??
    explain(message) ??
    "the connection failed; check the scheme, the host and the port of the address"
  );
}
