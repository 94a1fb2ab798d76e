// The conversation and its form. Answers that have ended stay in sessionStorage, in place of a database.

import {WampError} from "kleeblatt";

/** @typedef {{prompt: string, text: string, note: string}} Turn */

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const input = /** @type {HTMLInputElement} */ (byId("prompt"));

/** @type {Turn[]} */
const turns = JSON.parse(sessionStorage.turns ?? "[]");
turns.forEach(addTurn);

/** @param {import("kleeblatt").Status} status */
export function showStatus({state, url}) {
  byId("status").textContent = state === "connected" ? `Connected to ${url}` : "Reconnecting…";
  byId("status").className = state;
}

/** @param {(prompt: string) => void} ask */
export function onPrompt(ask) {
  byId("form").addEventListener("submit", (event) => {
    event.preventDefault();
    ask(input.value);
    input.value = "";
  });
  setBusy(false);
}

/** Shows an empty answer, and the stop button until it ends. @param {string} prompt @param {{onstop(): Promise<void>}} actions */
export function addAnswer(prompt, {onstop}) {
  const {answer, note} = addTurn({prompt, text: "", note: ""});
  const listening = new AbortController();
  const stop = () => onstop().catch(() => note.replaceChildren("Could not stop. Please try again."));
  byId("stop").addEventListener("click", stop, {signal: listening.signal});
  answer.ariaBusy = "true";
  setBusy(true);
  return {
    /** @param {string} token */
    append(token) {
      answer.append(token);
    },
    /** @param {unknown} [error] */
    end(error) {
      listening.abort();
      answer.ariaBusy = "false";
      note.textContent = describe(error);
      turns.push({prompt, text: answer.textContent, note: note.textContent});
      sessionStorage.turns = JSON.stringify(turns);
      setBusy(false);
    },
  };
}

/** @param {unknown} error */
function describe(error) {
  if (!error) return "";
  if (!(error instanceof WampError)) return "The answer is incomplete. Please ask again.";
  if (error.uri === "wamp.error.canceled") return "Stopped.";

  // The errors of the router and the client are for developers. The backend's own are for users.
  if (!/^(wamp|kleeblatt)\./.test(error.uri)) return `The answer is incomplete. ${error.args[0] ?? ""}`;
  console.warn(error);
  return "The answer is incomplete, because the assistant is not available. Please ask again.";
}

/** @param {Turn} turn */
function addTurn({prompt, text, note}) {
  addParagraph("prompt", prompt);
  return {answer: addParagraph("answer", text), note: addParagraph("note", note)};
}

/** @param {string} className @param {string} textContent */
function addParagraph(className, textContent) {
  return byId("turns").appendChild(Object.assign(document.createElement("p"), {className, textContent}));
}

/** @param {boolean} busy */
function setBusy(busy) {
  byId("send").toggleAttribute("disabled", busy);
  byId("send").hidden = busy;
  byId("stop").hidden = !busy;
}
