// The function that a chaos run deploys.

// oxlint-disable-next-line import/no-default-export -- a function is a default export
export default { fetch: () => new Response("hello\n") };
