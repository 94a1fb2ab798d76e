"""Prints the site's navigation as YAML, given the manual's index, which is the only list of pages."""

import json
import re
import sys
from pathlib import Path


def sections_of(index: str) -> dict[str, list[dict[str, str]]]:
    """Returns the title and path of each page that starts a table row, by the heading above it."""
    sections: dict[str, list[dict[str, str]]] = {}
    heading = "Start here"
    for line in index.splitlines():
        if line.startswith("##"):
            heading = line.lstrip("# ")
        elif row := re.match(r"\| \[(.+?)\]\((.+?\.md)\)", line):
            sections.setdefault(heading, []).append({row[1]: row[2]})
    return sections


if __name__ == "__main__":
    sections = sections_of(Path(sys.argv[1]).read_text(encoding="utf-8"))
    if not sections:
        sys.exit("docs/README.md lists no pages: begin a table row with the link to each")
    print("nav:", json.dumps([{"Contents": "README.md"}, *({name: pages} for name, pages in sections.items())]))
