export async function action({ request }) {
  return "got-" + (await request.formData()).get("n");
}
export default function P({ actionData }) {
  return <p>{actionData}</p>;
}
