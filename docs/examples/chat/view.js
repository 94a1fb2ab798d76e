// The user interface of the chat. It does not use kleeblatt: chat.js does.
// Text from users reaches the page only through textContent, so it is never parsed as HTML.

/** @typedef {{id: string, tenant: string, name: string, rooms: string[], nodes: string[]}} Login */

// A panel drops its oldest messages beyond this number.
const maxMessages = 5000;

// The signed-in user's name, also with the tenant, and the role of each user of the tenant.
let myName = "";
let myAccount = "";
/** @type {Record<string, string>} */
let roles = {};

/** @param {string} selector @param {ParentNode} [parent] @returns {any} */
const $ = (selector, parent = document) => parent.querySelector(selector);

/** Returns a copy of a template's element. @param {string} id @returns {HTMLElement} */
const copy = (id) => $(`#${id}`).content.firstElementChild.cloneNode(true);

/** Fills in the name and the avatar of a user. @param {HTMLElement} element @param {string} name */
function showUser(element, name) {
  $(".name", element).textContent = name;
  $(".avatar", element).textContent = name.split(".").map((word) => word[0]).join("");
  $(".avatar", element).style.setProperty("--hue", [...name].reduce((hue, c) => (hue * 41 + c.charCodeAt(0)) % 360, 0));
}

/** Shows a message for a few seconds. @param {string} text */
export function notify(text) {
  const toast = copy("toast");
  toast.textContent = text;
  $("#toasts").append(toast);
  setTimeout(() => toast.remove(), 6000);
}

addEventListener("unhandledrejection", ({reason}) => notify(reason.message));

/**
 * Resolves when the user has signed in. The login is stored per tab, so each tab can be another user.
 * @param {Record<string, Record<string, string>>} users their roles, by tenant and name
 * @returns {Promise<Login>}
 */
export async function signIn(users) {
  const me = JSON.parse(sessionStorage.getItem("login") ?? "null") ?? (await chooseUser(users));
  sessionStorage.setItem("login", JSON.stringify(me));
  myName = me.name;
  myAccount = `${me.tenant}/${me.name}`;
  roles = users[me.tenant];
  document.title = `${me.name} at ${me.tenant}`;
  $("#tenant").textContent = me.tenant;
  showUser($("#me"), me.name);
  $("#login").hidden = true;
  $("#chat").hidden = false;
  return me;
}

/** @param {Record<string, Record<string, string>>} users @returns {Promise<Login>} */
function chooseUser(users) {
  $("#reason").textContent = sessionStorage.getItem("reason");
  sessionStorage.removeItem("reason");
  $("#login").hidden = false;
  return new Promise((resolve) => {
    for (const tenant of Object.keys(users)) {
      const group = copy("accounts");
      $("h2", group).textContent = tenant;
      $("#tenants").append(group);
      for (const [name, role] of Object.entries(users[tenant])) {
        const button = group.appendChild(copy("account"));
        showUser(button, name);
        $(".role", button).textContent = role;
        button.dataset.user = `${tenant}/${name}`;
        button.onclick = async () => {
          const response = await fetch("/login", {method: "POST", body: new URLSearchParams({tenant, name})});
          if (!response.ok) throw new Error(await response.text());
          resolve({tenant, name, ...(await response.json())});
        };
      }
    }
  });
}

/** Returns to the sign-in page, which shows the reason. */
export function signOut(reason = "") {
  sessionStorage.removeItem("login");
  sessionStorage.setItem("reason", reason);
  location.reload();
}

/** @param {{state: string, text: string, url?: string}} status */
export function showStatus({state, text, url}) {
  $("#status").className = state;
  $("#status").title = text;
  $("#status").textContent = state === "connected" && url ? `Node ${new URL(url).host}` : "Reconnecting…";
}

/** Enables the user's own controls. @param {{onaway: (away: boolean) => unknown, onsignout: () => unknown}} handlers */
export function ready({onaway, onsignout}) {
  $("#away").onchange = () => onaway($("#away").checked);
  $("#sign-out").onclick = async () => {
    await onsignout();
    signOut();
  };
  $("#controls").disabled = false;
}

/** A room or the inbox: an entry in the sidebar, a list of messages and a form. */
export class Panel {
  element = copy("panel");
  #tab = copy("tab");
  #onban;

  /**
   * @param {string} id
   * @param {string} title
   * @param {Element} list the part of the sidebar that gets the entry
   * @param {{onsend: (text: string, to: string) => Promise<unknown>, onban?: (name: string) => unknown}} handlers
   */
  constructor(id, title, list, {onsend, onban}) {
    this.#onban = onban;
    this.element.id = id;
    this.#tab.setAttribute("aria-controls", id);
    $("h2", this.element).textContent = $(".name", this.#tab).textContent = title;
    this.#tab.onclick = () => this.select();
    const form = $("form", this.element);
    form.onsubmit = async (/** @type {Event} */ event) => {
      event.preventDefault();
      const text = form.text.value.trim();
      form.text.value = "";
      if (!text) return;

      const pending = $(".pending", this.element).appendChild(Object.assign(document.createElement("li"), {textContent: text}));
      try {
        await onsend(text, form.to?.value);
      } catch (error) {
        form.text.value ||= text;
        throw error;
      } finally {
        pending.remove();
      }
    };
    list.append(this.#tab);
    $("main").append(this.element);
  }

  select() {
    for (const panel of document.querySelectorAll(".panel")) panel.toggleAttribute("hidden", panel !== this.element);
    for (const tab of document.querySelectorAll(".tab")) tab.ariaCurrent = String(tab === this.#tab);
    this.#markRead();
    $("input", this.element).focus();
  }

  /** The key under which the browser remembers the last message that the user has seen here. */
  get #readKey() {
    return `read ${myAccount} ${this.element.id}`;
  }

  #markRead() {
    const latest = $(".message:nth-last-child(1 of .message)", this.element)?.dataset.id;
    if (latest) localStorage.setItem(this.#readKey, latest);
    $(".unread", this.#tab).textContent = "";
  }

  /** @param {{id: number, from: string, to: unknown, text: unknown, timestamp?: string}} message only the history has timestamps */
  addMessage({id, from, to, text, timestamp}) {
    if (typeof text !== "string") return; // another client can publish any value
    const message = copy("message");
    message.dataset.id = String(id);
    showUser(message, from);
    $(".to", message).textContent = from === myName && to ? `to ${to}` : "";
    $("time", message).textContent = new Date(timestamp ?? Date.now()).toLocaleTimeString([], {timeStyle: "short"});
    $(".text", message).textContent = text;
    this.#append(message);

    const unread = $(".unread", this.#tab);
    if (!this.element.hidden || localStorage.getItem(this.#readKey) === message.dataset.id) this.#markRead();
    else if (from !== myName) unread.textContent = Number(unread.textContent) + 1;
  }

  /** @returns {string[]} */
  messageIds() {
    return [...this.element.querySelectorAll(".message")].map((message) => message.getAttribute("data-id") ?? "");
  }

  clearMessages() {
    $(".messages", this.element).replaceChildren();
    $(".unread", this.#tab).textContent = "";
  }

  /** @param {string} text */
  addNotice(text) {
    this.#append(Object.assign(copy("notice"), {textContent: text}));
  }

  /** @param {HTMLElement} item */
  #append(item) {
    const list = $(".messages", this.element);
    list.append(item);
    if (list.childElementCount > maxMessages) list.firstElementChild.remove();
  }

  /** @param {{authid: string, state: {away?: unknown}}[]} members */
  showMembers(members) {
    $(".count", this.element).textContent = members.length;
    $(".members", this.element).replaceChildren(...members.map(({authid, state}) => {
      const member = copy("member");
      showUser(member, authid);
      member.classList.toggle("away", state.away === true);
      const button = $(".ban", member);
      button.ariaLabel = `Ban ${authid}`;
      button.onclick = () => this.#onban?.(authid);
      if (roles[myName] !== "moderator" || roles[authid] !== "member") button.remove();
      return member;
    }));
  }
}

/** @param {string} name @param {{onsend: (text: string) => Promise<unknown>, onban: (name: string) => unknown}} handlers */
export function addRoom(name, handlers) {
  const panel = new Panel(`room-${name}`, `# ${name}`, $("#rooms"), handlers);
  $("select", panel.element).remove();
  if ($("#rooms").childElementCount === 1) panel.select();
  return panel;
}

/** @param {{onsend: (text: string, to: string) => Promise<unknown>}} handlers */
export function addInbox(handlers) {
  const panel = new Panel("inbox", "Inbox", $("#private"), handlers);
  $("aside", panel.element).remove();
  for (const name of Object.keys(roles)) if (name !== myName) $("select", panel.element).add(new Option(`To ${name}`, name));
  return panel;
}
