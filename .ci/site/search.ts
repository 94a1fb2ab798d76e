// Ranks the sections of the manual with MiniSearch. Zensical's own search needs every word of a query, knows no word
// stems, and cannot prefer a guide to the reference.
import MiniSearch from "minisearch";
import {stemmer} from "stemmer";

/** An item of Zensical's search.json. The title and the text are HTML, and the path ends with the page's title. */
export type Section = {location: string; title: string; text: string; path: string[]};

/** The first pattern that matches a section's location multiplies its score. The guides have a weight of 1. */
const weights: [RegExp, number][] = [
  [/^index\.html/, 0.1],
  [/^(files\/|CHANGELOG)/, 0.3],
  [/^(reference\/|operate\/rolling-restarts\.html#upgrade-from|start\/.*-tutorial|examples\/)/, 0.6],
];

/** The pages for contributors, and the reports that they link to, are not searched. */
const contributorPages = /^(internals\/|files\/(chaos\/|cmd\/kleeblatt-chaos\/|internal\/testing\/|\.github\/CONTRIBUTING))/;

const stopWords = new Set(
  `a an and are be can do does for from happen happens how i if in is it me my need of on or s should that the there to
  use we what when where which why will with you your`.split(/\s+/),
);

export function withoutTags(html: string): string {
  return html.replaceAll(/<\/?(code|em|strong)>/g, "").replaceAll(/<[^>]*>/g, " ");
}

/** Returns the words of a text. A name such as min_read_rate counts both whole and by its parts. */
function tokenize(text: string): string[] {
  const names = text.replaceAll(/\bcan['’]t\b/gi, "cannot").match(/[\p{L}\d_]+/gu) ?? [];
  return names.flatMap((name) => (name.includes("_") ? [name, ...name.split("_")] : name));
}

function processTerm(word: string): string | null {
  return stopWords.has(word.toLowerCase()) ? null : stemmer(word);
}

/** Returns a function that finds the sections for a query, with the best one first. */
export function createSearch(allSections: Section[]): (query: string) => Section[] {
  const sections = allSections.filter(({location}) => !contributorPages.test(location));
  const index = new MiniSearch({fields: ["title", "page", "text"], tokenize, processTerm});
  for (const [id, {title, path, text}] of sections.entries()) {
    index.add({id, title: withoutTags(title), page: path.at(-1), text: withoutTags(text)});
  }
  const weightById = sections.map(({location}) => weights.find(([pattern]) => pattern.test(location))?.[1] ?? 1);

  return (query) => {
    const options = {
      boost: {title: 2, page: 0.7},
      boostDocument: (id: number) => weightById[id],
      boostTerm: (term: string) => (term.includes("_") ? 4 : 1),
      prefix: (_: string, i: number, terms: string[]) => i === terms.length - 1, // the user may still be typing it
    };

    let hits = index.search(query, options);
    if (hits.length === 0) hits = index.search(query, {...options, fuzzy: 0.3});
    return hits.map(({id}) => sections[id]);
  };
}
