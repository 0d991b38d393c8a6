// A Node.js server that passes requests on to NEXT. With RELEASE it is an API, which answers / itself. It does not handle
// SIGTERM, and keeps no connection open.

import { createServer, request } from "node:http";

const { NEXT, RELEASE } = process.env;
if (RELEASE?.startsWith("broken")) throw new Error("cannot find the module 'left-pad'");
const server = createServer(({ url, method }, response) => {
  if (RELEASE !== undefined && url === "/") return void response.end(JSON.stringify(RELEASE));
  const call = request(`${NEXT}${url}`, { method, agent: false }, (answer) =>
    answer.pipe(response.writeHead(answer.statusCode)),
  );
  call.on("error", ({ message }) => response.writeHead(502).end(message)).end();
});
setTimeout(() => server.listen(8000), RELEASE === undefined ? 0 : 1_500);
