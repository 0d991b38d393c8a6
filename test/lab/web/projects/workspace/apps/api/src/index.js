import Fastify from "fastify";
import { hi, page } from "@my/mail";
const a = Fastify({ logger: true });
a.get("/", async () => hi);
a.get("/about", async () => page());
await a.listen({ port: process.env.PORT || 3000, host: "0.0.0.0" });
