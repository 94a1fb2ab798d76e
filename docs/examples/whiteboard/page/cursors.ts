import type {Event, Session} from "kleeblatt";
import * as view from "./view.ts";

const interval = 50; // milliseconds

export async function shareCursors(session: Session, room: string, user: string) {
  const prefix = `app.room.${room}.cursor.`;

  await session.presence(`app.room.${room}`, (members) => {
    view.showMembers(members.map((member) => member.authid));
  });

  function moveCursor({topic, args: [x, y]}: Event) {
    view.moveCursor(topic.slice(prefix.length), Number(x), Number(y));
  }
  await session.subscribe(prefix, moveCursor, {match: "prefix", newest: interval, keep: false});

  let unsent: number[] | undefined;
  view.onPointer((position) => {
    unsent = position;
  });
  setInterval(() => {
    if (unsent) session.publish(prefix + user, unsent, {volatile: true});
    unsent = undefined;
  }, interval);
}
