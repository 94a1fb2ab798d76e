// src/lib/activity.ts
import {uriComponent, type Event, type Member, type Session} from "kleeblatt";

type Watcher = {show: (usernames: string[]) => void; signal: AbortSignal};

/** Lists this user as present, and shows all present users until the signal aborts. */
export function watchPresence(session: Session, room: string, {show, signal}: Watcher) {
  function onChange(members: Member[]) {
    show(members.map((member) => member.authid));
  }
  return session.presence(`app.room.${uriComponent(room)}`, onChange, {signal});
}

/** Shows the users who have typed in the last three seconds, until the signal aborts. */
export function watchTyping(session: Session, room: string, {show, signal}: Watcher) {
  const timers = new Map<string, ReturnType<typeof setTimeout>>();
  function onPause(username: string) {
    timers.delete(username);
    show([...timers.keys()]);
  }
  function onTyping({details}: Event) {
    const username = details.publisher_authid;
    if (username === session.details.authid) return; // This user is typing in another tab.
    clearTimeout(timers.get(username));
    const timer = setTimeout(() => onPause(username), 3000);
    timers.set(username, timer);
    show([...timers.keys()]);
  }
  return session.subscribe(`app.room.${uriComponent(room)}.typing`, onTyping, {signal});
}

export function sendTyping(session: Session, room: string) {
  // A volatile event is dropped while the page is offline, instead of arriving late.
  return session.publish(`app.room.${uriComponent(room)}.typing`, [], {volatile: true});
}
