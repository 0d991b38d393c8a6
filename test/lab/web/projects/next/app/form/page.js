import Link from "next/link";
import { redirect } from "next/navigation";
import { Ready } from "./ready.js";

export default async function Form({ searchParams }) {
  async function send(form) {
    "use server";
    redirect("/form?n=" + form.get("n"));
  }
  return (
    <form action={send}>
      <input name="n" />
      <p>{"got-" + (await searchParams).n}</p>
      <Link href="/" prefetch={false}>
        start
      </Link>
      <Ready />
    </form>
  );
}
