<!-- src/lib/Room.svelte -->
<script lang="ts">
  import type {Session} from "kleeblatt";
  import type {Synced} from "kleeblatt/sync";
  import {onMount} from "svelte";
  import {sendTyping, watchPresence, watchTyping} from "./activity";
  import {post, syncMessages, type Message} from "./live";

  let {session, room}: {session: Session; room: string} = $props();
  let messages = $state.raw<Synced<Message[]>>();
  let present = $state<string[]>([]);
  let typing = $state<string[]>([]);
  let text = $state("");

  onMount(() => {
    const controller = new AbortController();
    const {signal} = controller;
    messages = syncMessages(session, room);
    watchPresence(session, room, {show: (names) => (present = names), signal}).catch(report);
    watchTyping(session, room, {show: (names) => (typing = names), signal}).catch(report);
    return function leave() {
      messages?.close();
      controller.abort();
    };
  });

  function report(error: Error) {
    if (error.name !== "AbortError") console.error(error);
  }

  async function send(event: SubmitEvent) {
    event.preventDefault();
    await post("/api/messages", {room, text});
    text = "";
  }
</script>

<h2>{room} ({$messages?.error?.message ?? $messages?.status})</h2>
<p>Present: {present.join(", ")}</p>
{#each $messages?.state ?? [] as message (message.id)}
  <p>{message.username}: {message.text}</p>
{/each}
<form onsubmit={send}>
  <label>Message <input bind:value={text} oninput={() => sendTyping(session, room)} /></label>
  <button disabled={!text}>Send</button>
</form>
{#if typing.length > 0}<p>Typing: {typing.join(", ")}</p>{/if}
