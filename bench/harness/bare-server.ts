// Serves fixed JSON responses over a Unix socket, in a separate process, as the baseline for the API benchmark. Usage:
// `bun bench/harness/bare-server.ts SOCKET`, with `[["/path", "text"], …]` on stdin.

const entries = (await Bun.stdin.json()) as readonly (readonly [string, string])[];
const bodies = new Map(entries);

Bun.serve({
  unix: process.argv[2] ?? "",
  fetch: (request) => {
    const body = bodies.get(new URL(request.url).pathname);
    return new Response(body ?? "", {
      status: body === undefined ? 404 : 200,
      headers: { "content-type": "application/json" },
    });
  },
});
console.log("listening");
