import {connect} from "kleeblatt";

const session = await connect("/live/ws", {background: true, onstatus: showStatus});
session.subscribe("chat.room", showMessage, {last: 500, ongap: showGap}).catch(report);

/** @param {import("kleeblatt").Status} status */
function showStatus({state, error}) {
  const isLoggedOut = error?.uri === "kleeblatt.error.revoked";
  element("login").hidden = !isLoggedOut;
  element("room").hidden = isLoggedOut;
  element("status").textContent = state === "lost" ? "Reconnecting…" : "";
}

/** @param {string} text */
function post(text) {
  session.call("chat.post", [{text}]).catch(report);
}

/** @param {{args: any[]}} event */
function showMessage({args: [{author, text}]}) {
  addLine(`${author}: ${text}`);
}

function showGap() {
  addLine("Some messages may be missing.");
}

/** @param {Error} error */
function report(error) {
  addLine(`Error: ${error.message}`);
}

/** @param {string} text */
function addLine(text) {
  const line = document.createElement("li");
  line.textContent = text;
  element("messages").append(line);
}

/** @param {string} id */
function element(id) {
  return /** @type {HTMLElement} */ (document.getElementById(id));
}

const form = /** @type {HTMLFormElement} */ (element("post"));
form.addEventListener("submit", (event) => {
  event.preventDefault();
  post(form.text.value);
  form.reset();
});
