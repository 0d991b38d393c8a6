export const actions = { default: async ({ request }) => ({ n: "got-" + (await request.formData()).get("n") }) };
