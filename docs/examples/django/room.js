// room.js
import {connect, SignedOut, uriComponent} from "kleeblatt";
import {sync} from "kleeblatt/sync";

async function get(path, signal) {
  const response = await fetch(path, {signal, cache: "no-store"});
  if (response.status === 401) throw new SignedOut();
  if (!response.ok) throw new Error(`${path} responded with status ${response.status}`);
  return response;
}

async function ticket() {
  const response = await get("/api/token");
  return response.text();
}

const urls = ["ws://127.0.0.1:8080/ws", "ws://127.0.0.1:8081/ws"];
export const session = await connect(urls, {auth: {ticket}, background: true});

export function syncRoom(room) {
  return sync(session, `app.room.${uriComponent(room)}`, {
    async load({signal}) {
      const response = await get(`/api/rooms/${encodeURIComponent(room)}`, signal);
      return {state: await response.json()};
    },
  });
}
