export default defineEventHandler(async (e) =>
  e.method === "POST" ? "got-" + (await readFormData(e)).get("n") : "form",
);
