// src/lib/live.ts
import {connect, SignedOut, uriComponent, type Session, type Status} from "kleeblatt";
import {sync} from "kleeblatt/sync";

export type Message = {id: number; username: string; text: string};
export type Overview = {
  memberships: {id: number; room: string}[];
  notifications: {id: number; text: string}[];
};

async function fetchJson(path: string, init?: RequestInit) {
  const response = await fetch(path, {cache: "no-store", ...init});
  if (response.status === 401) throw new SignedOut();
  if (!response.ok) throw new Error(`${path}: ${response.status} ${await response.text()}`);
  return response.json();
}

export function post(path: string, body = {}) {
  const headers = {"Content-Type": "application/json"};
  return fetchJson(path, {method: "POST", headers, body: JSON.stringify(body)});
}

async function ticket() {
  const {token} = await fetchJson("/api/token");
  return token;
}

function syncJson<State>(session: Session, topic: string, path: string) {
  return sync<State>(session, topic, {
    async load({signal}) {
      return {state: await fetchJson(path, {signal})};
    },
  });
}

/** Throws SignedOut if the user is not logged in. A later logout calls onLogout. */
export async function openChat(urls: string[], onLogout: () => void) {
  function onstatus({error}: Status) {
    if (error instanceof SignedOut) onLogout();
  }
  const {username} = await fetchJson("/api/token");
  // With background, the lists load even while no node is reachable.
  const session = await connect(urls, {auth: {ticket}, background: true, onstatus});
  const topic = `app.user.${uriComponent(username)}`;
  return {session, overview: syncJson<Overview>(session, topic, "/api/overview")};
}

export function syncMessages(session: Session, room: string) {
  const path = `/api/messages?room=${encodeURIComponent(room)}`;
  return syncJson<Message[]>(session, `app.room.${uriComponent(room)}`, path);
}
