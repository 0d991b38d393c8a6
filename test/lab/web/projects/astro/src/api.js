export async function api(request) {
  const name = new URL(request.url).pathname.split("/").pop();
  if (name === "boom") throw new Error("boom from my code");
  if (name === "upload") return new Response("size " + (await request.formData()).get("f").size);
  if (name === "stream")
    return new Response(
      new ReadableStream({
        async start(c) {
          for (let i = 0; i < 3; i++) {
            c.enqueue(new TextEncoder().encode(`data: ${i}\n\n`));
            await new Promise((r) => setTimeout(r, 400));
          }
          c.close();
        },
      }),
      { headers: { "content-type": "text/event-stream; charset=utf-8" } },
    );
  return Response.json(
    { url: request.url, cookie: request.headers.get("cookie"), key: process.env.API_KEY },
    {
      headers: [
        ["set-cookie", "a=1"],
        ["set-cookie", "b=2"],
      ],
    },
  );
}
