// src/lib/server/chat.ts
import {sql} from "./db";

export async function isMember(username: string, {room}: {room: string}) {
  const rows = await sql`SELECT 1 FROM members WHERE username = ${username} AND room = ${room}`;
  return rows.length > 0;
}

export async function getOverview(username: string) {
  const [memberships, notifications] = await Promise.all([
    sql`SELECT id, room FROM members WHERE username = ${username} ORDER BY room`,
    sql`SELECT id, text FROM notifications WHERE username = ${username} ORDER BY id`,
  ]);
  return Response.json({memberships, notifications});
}

export async function dismissNotification(request: Request, username: string) {
  const {id} = await request.json();
  await sql`DELETE FROM notifications WHERE id = ${id} AND username = ${username}`;
  return Response.json(null);
}

export async function getMessages(request: Request, username: string) {
  const room = new URL(request.url).searchParams.get("room") ?? "";
  if (!(await isMember(username, {room}))) return new Response("not a member", {status: 403});
  const newest = await sql`SELECT * FROM messages WHERE room = ${room} ORDER BY id DESC LIMIT 50`;
  return Response.json(newest.reverse());
}

export async function addMessage(request: Request, username: string) {
  const {room, text} = await request.json();
  if (!(await isMember(username, {room}))) return new Response("not a member", {status: 403});
  await sql`INSERT INTO messages (room, username, text) VALUES (${room}, ${username}, ${text})`;
  return Response.json(null);
}
