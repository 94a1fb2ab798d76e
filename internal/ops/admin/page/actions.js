// Operator actions. Each one describes its effect and waits for a confirmation.
import {reason, request} from "./api.js";
import {byId, element, setText} from "./dom.js";
import {restoreFocus} from "./focus.js";

/** @typedef {{name: string, path: string, warning: string}} Action */

const dialog = /** @type {HTMLDialogElement} */ (byId("dialog"));

/** @param {Action} action */
export function actionButton(action) {
  const button = element("button", "", action.name);
  button.addEventListener("click", () => {
    setText(byId("question"), action.warning);
    setText(byId("confirm"), action.name);
    dialog.returnValue = "";
    dialog.onclose = () => dialog.returnValue === "yes" && run(action);
    dialog.showModal();
  });
  return button;
}

/** @param {Action} action */
async function run(action) {
  showResult("info", action.name + "…");
  try {
    showResult("info", (await (await request(action.path, {method: "POST"})).text()).trim());
  } catch (err) {
    showResult("critical", `${action.name}: ${reason(err)}`);
  }
}

/**
 * @param {string} tone
 * @param {string} text
 */
function showResult(tone, text) {
  Object.assign(byId("result"), {hidden: false, className: tone});
  setText(byId("result-text"), text);
}

byId("result-close").addEventListener("click", () => {
  byId("result").hidden = true;
  restoreFocus();
});
