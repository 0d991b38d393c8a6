// The function of the recorded project. Do not edit or format it: its bundle must match the recorded one.

export default {
  fetch: (): Response => new Response("hello\n"),
  scheduled: (): undefined => undefined,
};
