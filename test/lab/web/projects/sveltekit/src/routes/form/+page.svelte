<script>
  import { enhance } from "$app/forms";
  import { onMount } from "svelte";
  let { form } = $props();
  onMount(() => void (document.title = "ready"));
</script>

<form method="POST" use:enhance><input name="n" /></form>
<p>{form?.n}</p>
<a href="/">start</a>
