// A small API with two npm packages: it quotes shipping prices. Run `npm install` here, then `davit function dev quotes.ts` or `davit deploy`.

import { Hono } from "hono";
import * as z from "zod";

const CENTS_PER_KG = 120;
const parcel = z.object({ kg: z.coerce.number().positive().max(30) });

const app = new Hono<{ Bindings: { CURRENCY?: string } }>();

app.get("/quote", (c) => {
  const { data, error } = parcel.safeParse(c.req.query());
  if (error !== undefined) return c.json({ error: z.prettifyError(error) }, 400);
  return c.json({ cents: Math.ceil(data.kg * CENTS_PER_KG), currency: c.env.CURRENCY ?? "USD" });
});

export default app;
