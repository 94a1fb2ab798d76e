import {useEvents, usePresence, useSession} from "kleeblatt/react";
import {type PointerEvent, type ReactNode, useRef, useState} from "react";
import {colorOf} from "./Avatar";

/** `x` is a fraction of the width, because the columns grow with the window. `y` is in pixels. */
type Position = [x: number, y: number] | [];

const sendInterval = 50;

/** Shows the pointers of the other members above its children. */
export function Cursors({board, user, children}: {board: number; user: string; children: ReactNode}) {
  const session = useSession();
  const topic = `app.board.${board}.cursors`;
  const [cursors, setCursors] = useState(new Map<string, Position>());
  const unsent = useRef<Position>(undefined);
  const {members} = usePresence(`app.board.${board}`);

  useEvents<Position>(topic, ({args, details}) => {
    setCursors((all) => new Map(all).set(details.publisher_authid, args));
  });

  function send(position: Position) {
    if (!unsent.current) setTimeout(flush, sendInterval);
    unsent.current = position;
  }

  function flush() {
    // A position is worthless after a reconnect, and after a sign-out.
    session?.publish(topic, unsent.current, {volatile: true});
    unsent.current = undefined;
  }

  function onMove({currentTarget, clientX, clientY}: PointerEvent) {
    const {left, top, width} = currentTarget.getBoundingClientRect();
    send([(clientX - left) / width, clientY - top]);
  }

  return (
    <main className="columns" onPointerMove={onMove} onPointerLeave={() => send([])}>
      {children}
      {members.map(({authid}) => {
        const [x, y] = cursors.get(authid) ?? [];
        if (authid === user || typeof x !== "number" || typeof y !== "number") return null;
        return (
          <div key={authid} className="cursor" style={{left: `${x * 100}%`, top: y, color: colorOf(authid)}} aria-hidden>
            <svg viewBox="0 0 16 16">
              <path d="M1 1l14 5.5-6 2.5L6.5 15z" />
            </svg>
            <span className="name" style={{background: colorOf(authid)}}>
              {authid}
            </span>
          </div>
        );
      })}
    </main>
  );
}
