// The search dialog of theme/partials/search.html.
import {createSearch, type Section, withoutTags} from "./search.ts";

const maxResults = 20;
const maxExcerptWords = 36;

const site = new URL("..", import.meta.url);
const dialog = document.querySelector<HTMLDialogElement>("#search-dialog")!;
const input = dialog.querySelector("input")!;
const status = dialog.querySelector("#search-status")!;
const results = dialog.querySelector("#search-results")!;

let loadedSearch: ReturnType<typeof loadSearch> | undefined;

async function loadSearch() {
  status.textContent = "Loading the index…";
  const response = await fetch(new URL("search.json", site));
  if (!response.ok) throw new Error(`search.json has status ${response.status}`);
  return createSearch((await response.json()).items);
}

function textOf(html: string): string {
  return new DOMParser().parseFromString(withoutTags(html), "text/html").body.textContent ?? "";
}

function linkTo({location, path, title, text}: Section): HTMLElement {
  const heading = document.createElement("strong");
  heading.textContent = [...new Set([...path, textOf(title)])].join(" › ");

  const words = textOf(text).trim().split(/\s+/);
  const excerpt = words.slice(0, maxExcerptWords).join(" ") + (words.length > maxExcerptWords ? " …" : "");

  const link = document.createElement("a");
  link.href = new URL(location, site).href;
  link.append(heading, excerpt);
  return link;
}

async function showResults() {
  try {
    loadedSearch ??= loadSearch();
    const search = await loadedSearch;
    const sections = search(input.value).slice(0, maxResults);
    results.replaceChildren(...sections.map(linkTo));
    status.textContent = input.value && sections.length === 0 ? "No section matches." : "";
  } catch (error) {
    loadedSearch = undefined;
    status.textContent = `Cannot load the index (${error}). Type again to retry.`;
  }
}

function openDialog(event: Event) {
  event.preventDefault();
  dialog.showModal();
  input.select();
  showResults();
}

function onKeyInDialog(event: KeyboardEvent) {
  event.stopPropagation(); // the theme has shortcuts for single letters

  const stops = [input, ...results.querySelectorAll("a")];
  const current = stops.findIndex((stop) => stop === document.activeElement);
  if (event.key === "ArrowDown") stops[current + 1]?.focus();
  else if (event.key === "ArrowUp") stops[current - 1]?.focus();
  else if (event.key === "Enter" && current === 0) stops[1]?.click();
  else return;
  event.preventDefault();
}

// On a narrow screen, the theme shows the label instead of the button.
for (const button of document.querySelectorAll("#search-button, label[for=__search]")) {
  button.addEventListener("click", openDialog);
}
addEventListener("keydown", (event) => {
  if (event.key === "/" || (event.key === "k" && (event.ctrlKey || event.metaKey))) openDialog(event);
});
dialog.addEventListener("keydown", onKeyInDialog);
input.addEventListener("input", showResults);
results.addEventListener("click", () => dialog.close());
