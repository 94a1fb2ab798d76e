// Keeps the keyboard's focus nearby when the element that has it disappears. The browser would move it to the body.
import {byId} from "./dom.js";

const maxRemembered = 20;
/** @type {HTMLElement[]} the elements that have had the focus, the latest first */
let trail = [];

/** @param {HTMLElement} e */
const canFocus = (e) => e.checkVisibility() && !e.matches(":disabled");

/**
 * If the focused element is gone, focuses the first of these that exists: the preferred element, the one that had the
 * focus before, and the view's title.
 * @param {HTMLElement | null} [preferred]
 */
export function restoreFocus(preferred) {
  if (!trail.length || canFocus(trail[0])) return;
  const earlier = trail.filter((e) => !e.closest("header"));
  [...preferred ? [preferred] : [], ...earlier, byId("title")].find(canFocus)?.focus({preventScroll: true});
}

document.addEventListener("focusin", ({target}) => {
  if (target instanceof HTMLElement) trail = [target, ...trail.filter((e) => e !== target)].slice(0, maxRemembered);
});
document.addEventListener("pointerdown", () => trail = []); // the user has chosen another place
