import { createFileRoute } from "@tanstack/react-router";
import { createServerFn } from "@tanstack/react-start";
const load = createServerFn().handler(() => "from the server");
export const Route = createFileRoute("/")({ loader: () => load(), component: () => <p>{Route.useLoaderData()}</p> });
