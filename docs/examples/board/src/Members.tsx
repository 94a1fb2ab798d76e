import {usePresence} from "kleeblatt/react";
import {Avatar} from "./Avatar";
import type {Write} from "./Board";
import {Entry} from "./Entry";

export function Members({board, user, members, write}: {board: number; user: string; members: string[]; write: Write}) {
  const online = usePresence(`app.board.${board}`).members.map((member) => member.authid);
  return (
    <section className="members" aria-label="Members">
      <h2>Members</h2>
      <ul>
        {members.map((name) => (
          <li key={name} aria-label={name}>
            <Avatar name={name} />
            <span className="name">{name}</span>
            {online.includes(name) ? <small className="online">online</small> : <small>away</small>}
            <button aria-label={`Remove ${name}`} disabled={name === user} onClick={() => write("DELETE", `members/${name}`)}>
              ×
            </button>
          </li>
        ))}
      </ul>
      <Entry placeholder="Add a member" pattern="[A-Za-z]{1,20}" title="Up to 20 letters" onEnter={(name) => write("PUT", `members/${name.toLowerCase()}`)} />
    </section>
  );
}
