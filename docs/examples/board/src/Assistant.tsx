import {useChat} from "@ai-sdk/react";
import type {UIMessage} from "ai";
import {KleeblattChatTransport} from "kleeblatt/ai";
import {useSession} from "kleeblatt/react";
import {useEffect} from "react";
import {Entry} from "./Entry";

export function Assistant({board}: {board: number}) {
  const session = useSession();
  const id = `board-${board}`;
  const saved: UIMessage[] = JSON.parse(sessionStorage.getItem(id) ?? "[]");
  const transport = new KleeblattChatTransport({session, procedure: "app.api.chat", body: {board}});
  const {messages, sendMessage, status, error} = useChat({
    id,
    transport,
    messages: saved,
    resume: true,
  });
  const busy = status === "submitted" || status === "streaming";

  // After a reload the transport replays the unfinished answer, so only the messages before it are saved.
  useEffect(() => {
    if (status !== "streaming") sessionStorage.setItem(id, JSON.stringify(messages));
  }, [id, messages, status]);

  function ask(text: string) {
    if (!busy) void sendMessage({text});
    return !busy;
  }

  return (
    <section className="assistant" aria-label="Assistant" aria-busy={busy}>
      <h2>Assistant</h2>
      <div className="messages" role="log">
        <div>
          {messages.length === 0 && <small>Ask how the project is going. The answer continues when you reload the page.</small>}
          {messages.map((message) => (
            <p key={message.id} className={`from-${message.role}`}>
              {message.parts.map((part) => (part.type === "text" ? part.text : ""))}
            </p>
          ))}
          {error && <p role="alert">{error.message}</p>}
        </div>
      </div>
      <Entry placeholder="Ask about this board" onEnter={ask}>
        {busy && (
          <button type="button" onClick={() => transport.stop(id)}>
            Stop
          </button>
        )}
      </Entry>
    </section>
  );
}
