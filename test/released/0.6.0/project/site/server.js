// The server of the recorded project. Do not edit it: its files must match the recorded ones.

import { createServer } from "node:http";

createServer((_request, response) => response.end("site\n")).listen(3000);
