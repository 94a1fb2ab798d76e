// The token of the node's operators. It stays in this page's memory: no cookie and no storage has it.
import {by, input, say} from "./dom.js";

let token = "";

/**
 * Fetches what may need the token, and asks for the token where it is missing or wrong.
 * @param {string} path
 * @param {RequestInit} options
 * @param {boolean} secret it does need the token: a try without it would only leave a line in the node's log
 * @returns {Promise<Response>}
 */
export async function request(path, options, secret) {
  if (secret && !token) await askToken("Enter a token from the node's admin_token_file.");
  for (;;) {
    // The URL is relative and Authorization stays free, because a proxy may add a path prefix and a login of its own.
    const answer = await fetch("." + path, {...options, headers: token ? {"Kleeblatt-Token": token} : {}});
    if (answer.status === 403 && options.method === "POST") {
      await askToken("The node refused the request: " + (await answer.text()).trim() + ".");
      continue;
    }
    if (answer.status !== 401) return answer;
    await askToken(token ? "The node rejected the token." : "To view this node, enter a token from its admin_token_file.");
  }
}

/** @param {string} question */
async function askToken(question) {
  const given = await ask(question, "Continue", true);
  token = given ? input("token").value.trim() : "";
  input("token").value = "";
  if (!token) throw new Error("Cancelled: no token was entered.");
}

/** One question at a time: an answer to one must not be taken for that to another. @type {Promise<boolean>} */
let last = Promise.resolve(false);

/**
 * Asks somebody, and says whether they agree.
 * @param {string} question
 * @param {string} yes what the button says that agrees
 * @param {boolean} secret it asks for the token
 * @returns {Promise<boolean>}
 */
export function ask(question, yes, secret = false) {
  last = last.then(() => show(question, yes, secret));
  return last;
}

/**
 * @param {string} question
 * @param {string} yes
 * @param {boolean} secret
 * @returns {Promise<boolean>}
 */
function show(question, yes, secret) {
  by("secret").hidden = !secret;
  const dialog = /** @type {HTMLDialogElement} */ (by("dialog"));
  say(by("question"), question);
  say(by("yes"), yes);
  dialog.returnValue = "";
  dialog.showModal();
  return new Promise((done) => dialog.addEventListener("close", () => done(dialog.returnValue === "yes"), {once: true}));
}
