import {connect, SignedOut} from "kleeblatt";
import * as Y from "yjs";
import {shareCursors} from "./cursors.ts";
import {shareDocument} from "./document.ts";
import {playGame} from "./game.ts";
import * as view from "./view.ts";

const {user, room} = await view.signIn();

// The board is visible now, so accept lines before waiting for the network.
const doc = new Y.Doc();
const lines = doc.getArray<view.Line>("lines");
lines.observe(() => view.showLines(lines.toArray()));
view.onDraw((points) => lines.push([{user, points}]));
view.onErase((index) => lines.delete(index));

async function ticket() {
  const response = await fetch("/token", {method: "POST", body: new URLSearchParams({user, room})});
  if (response.status === 403) throw new SignedOut(await response.text());
  if (!response.ok) throw new Error(`/token responded with status ${response.status}`);
  return response.text();
}

const nodes: string[] = await (await fetch("/nodes")).json();
const session = await connect(nodes, {auth: {ticket}, background: true, onstatus: view.showStatus});

// Leave the room at once, and start again if the browser restores the page from its cache.
addEventListener("pagehide", () => session.close());
addEventListener("pageshow", ({persisted}) => persisted && location.reload());

shareDocument(session, room, doc);
playGame(session, room);
await shareCursors(session, room, user);
