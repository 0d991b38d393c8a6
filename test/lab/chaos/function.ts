// The function that a chaos run deploys.

export default { fetch: (): Response => new Response("hello\n") };
