// Draws the page and reports the user's input. It sends and receives nothing.
import {SignedOut, type Status} from "kleeblatt";

/** The points are x, y, x, y and so on, in percent of the board. */
export type Line = {user: string; points: number[]};
export type Game = {round: number; x: number; y: number; scores: Record<string, number>};

const element = (id: string) => document.getElementById(id)!;
const board = element("board");
const clover = element("clover");
const eraser = element("eraser") as HTMLInputElement;
const cursors = new Map<string, HTMLElement>();

function colorOf(user: string) {
  const hue = [...String(user)].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0);
  return `hsl(${hue} 65% 40%)`;
}

function label(tag: string, user: string, text: string) {
  const node = document.createElement(tag);
  node.textContent = text;
  node.style.color = colorOf(user);
  return node;
}

function place(node: HTMLElement, x: number, y: number) {
  node.style.left = `${x}%`;
  node.style.top = `${y}%`;
  node.hidden = false;
}

function positionOf({clientX, clientY}: PointerEvent) {
  const {left, top, width, height} = board.getBoundingClientRect();
  const fractions = [(clientX - left) / width, (clientY - top) / height];
  return fractions.map((fraction) => Math.round(fraction * 1000) / 10);
}

function showSignIn(refusal: string) {
  element("room").hidden = true;
  element("sign-in").hidden = false;
  element("refusal").textContent = refusal;
}

/** Returns the names in the page's address. Without valid ones it shows a form, which loads the page again. */
export function signIn(): Promise<{user: string; room: string}> {
  const form = element("sign-in") as HTMLFormElement;
  const query = new URLSearchParams(location.search);
  const user = query.get("user");
  const room = query.get("room");
  form.user.value = user ?? "";
  form.room.value = room ?? form.room.value;

  if (user && room && form.checkValidity()) {
    element("room").hidden = false;
    return Promise.resolve({user, room});
  }
  showSignIn(user && room ? "Use 1 to 20 lower-case letters or digits for each name." : "");
  return new Promise(() => {});
}

export function showStatus({state, url, text, error}: Status) {
  if (error instanceof SignedOut) showSignIn(error.args[0]);
  element("status").textContent = state === "connected" ? `Connected to ${url}` : text;
}

export function showSaving(isSaving: boolean) {
  element("saving").textContent = isSaving ? "Saving…" : "Saved";
}

export function showLines(lines: Line[]) {
  const shapes = lines.map((line) => {
    // Other users can put any value into the document.
    const shape = document.createElementNS("http://www.w3.org/2000/svg", "polyline");
    shape.setAttribute("points", String(line?.points));
    shape.setAttribute("stroke", colorOf(line?.user));
    return shape;
  });
  element("lines").replaceChildren(...shapes);
}

export function onDraw(handler: (points: number[]) => void) {
  let points: number[] = [];
  board.addEventListener("pointerdown", (event) => {
    if (event.button === 0 && event.target !== clover && !eraser.checked) points = positionOf(event);
  });
  board.addEventListener("pointermove", (event) => {
    if (points.length === 0) return;
    points.push(...positionOf(event));
    element("draft").setAttribute("points", String(points));
  });
  addEventListener("pointerup", () => {
    if (points.length > 2) handler(points);
    points = [];
    element("draft").removeAttribute("points");
  });
}

export function onErase(handler: (index: number) => void) {
  function erase({buttons, clientX, clientY}: PointerEvent) {
    // The target of a touch stays the element on which it began.
    const index = [...element("lines").children].indexOf(document.elementFromPoint(clientX, clientY)!);
    if (eraser.checked && buttons === 1 && index >= 0) handler(index);
  }
  board.addEventListener("pointerdown", erase);
  board.addEventListener("pointermove", erase);

  element("lines").addEventListener("contextmenu", (event) => {
    event.preventDefault();
    handler([...element("lines").children].indexOf(event.target as Element));
  });
}

export function showGame({round, x, y, scores}: Game) {
  clover.dataset.round = String(round);
  place(clover, x, y);

  const ranking = Object.entries(scores).toSorted(([, a], [, b]) => b - a);
  element("scores").replaceChildren(...ranking.map(([user, score]) => label("li", user, `${user}: ${score}`)));
}

export function onCatch(handler: (round: number) => void) {
  clover.addEventListener("click", () => {
    element("move").textContent = "";
    handler(Number(clover.dataset.round));
  });
}

export function showMove(score: number) {
  element("move").textContent = score > 0 ? `Caught! Your score is ${score}.` : "Too late.";
}

export function showFailedMove(error: unknown) {
  console.warn(error);
  element("move").textContent = "Not confirmed. Try again.";
}

/** Lists the members, and removes the cursors of those who have left. */
export function showMembers(users: string[]) {
  element("members").replaceChildren(...users.map((user) => label("li", user, user)));

  for (const user of cursors.keys()) {
    if (!users.includes(user)) cursors.delete(user);
  }
  for (const user of users.filter((member) => !cursors.has(member))) {
    const cursor = label("span", user, user);
    cursor.hidden = true;
    cursors.set(user, cursor);
  }
  element("cursors").replaceChildren(...cursors.values());
}

export function moveCursor(user: string, x: number, y: number) {
  const cursor = cursors.get(user);
  if (cursor) place(cursor, x, y);
}

export function onPointer(handler: (position: number[]) => void) {
  board.addEventListener("pointermove", (event) => handler(positionOf(event)));
}
