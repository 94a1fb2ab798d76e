<!-- src/routes/+page.svelte -->
<script lang="ts">
  import {SignedOut} from "kleeblatt";
  import {onDestroy, onMount} from "svelte";
  import {openChat, post} from "../lib/live";
  import Room from "../lib/Room.svelte";

  let chat = $state.raw<Awaited<ReturnType<typeof openChat>>>();
  let overview = $derived(chat?.overview);
  let failure = $state<unknown>();
  let username = $state("");
  let isDestroyed = false;

  onMount(async () => {
    const localNodes = ["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"];
    const urls = import.meta.env.DEV ? localNodes : [`${location.origin}/ws`];
    try {
      chat = await openChat(urls, () => location.reload());
      if (isDestroyed) chat.session.close();
    } catch (error) {
      failure = error;
    }
  });

  onDestroy(() => {
    isDestroyed = true;
    chat?.session.close();
  });

  async function submit(event: SubmitEvent, path: string) {
    event.preventDefault();
    try {
      await post(path, {username});
      location.reload();
    } catch (error) {
      failure = error;
    }
  }
</script>

{#if failure instanceof SignedOut}
  <form onsubmit={(event) => submit(event, "/api/login")}>
    <label>Name <input bind:value={username} required /></label>
    <button>Log in</button>
  </form>
{:else if failure}
  <p>{failure}</p>
{:else if chat}
  <h1>Chat ({$overview?.error?.message ?? $overview?.status})</h1>
  <form onsubmit={(event) => submit(event, "/api/logout")}><button>Log out</button></form>
  {#each $overview?.state?.notifications ?? [] as { id, text } (id)}
    <p>{text} <button onclick={() => post("/api/dismiss", {id})}>Dismiss</button></p>
  {/each}
  <!-- The key includes the membership's id, so a user who is added again subscribes again. -->
  {#each $overview?.state?.memberships ?? [] as { id, room } (`${id} ${room}`)}
    <Room session={chat.session} {room} />
  {/each}
{/if}
