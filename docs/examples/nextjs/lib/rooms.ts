// lib/rooms.ts
import {uriComponent} from "kleeblatt";
import {sql} from "@/lib/backend";
import {live} from "@/lib/live";

export async function addMessage(room: string, text: string) {
  await sql`INSERT INTO messages (room, text) VALUES (${room}, ${text})`;
  await live.publish(`app.room.${uriComponent(room)}`);
}

export async function addMember(room: string, user: string) {
  await sql`INSERT INTO members (room, member) VALUES (${room}, ${user}) ON CONFLICT DO NOTHING`;
  await live.publish(`app.user.${uriComponent(user)}`);
}

export async function removeMember(room: string, user: string) {
  await sql`DELETE FROM members WHERE room = ${room} AND member = ${user}`;
  try {
    await live.recheck(user, {wait: false});
  } finally {
    await live.publish(`app.user.${uriComponent(user)}`);
    await live.publish(`app.room.${uriComponent(room)}`, [], {options: {exclude_authid: [user]}});
  }
}
