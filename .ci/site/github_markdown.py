"""Makes Zensical read the manual as GitHub does.

Zensical uses Python-Markdown, which has other rules for nested lists, code in lists, and "|" in tables. This extension
renders all blocks with markdown-it instead, except the headings, from which Zensical builds the table of contents.
"""

from collections.abc import Sequence
from html import escape

from markdown import Extension, Markdown
from markdown.preprocessors import Preprocessor
from markdown_it import MarkdownIt
from markdown_it.token import Token
from markdown_it.tree import SyntaxTreeNode
from pygments import highlight
from pygments.formatters import HtmlFormatter
from pygments.lexers import get_lexer_by_name
from pygments.util import ClassNotFound


def render_fence(_renderer: object, tokens: Sequence[Token], index: int, *_: object) -> str:
    fence = tokens[index]
    if fence.info == "mermaid":
        return f'<pre class="mermaid"><code>{escape(fence.content)}</code></pre>'

    try:
        lexer = get_lexer_by_name(fence.info)
    except ClassNotFound:
        lexer = get_lexer_by_name("text")
    return highlight(fence.content, lexer, HtmlFormatter(wrapcode=True))


parser = MarkdownIt("commonmark").enable(["table", "strikethrough"])
parser.add_render_rule("fence", render_fence)


class BlockRenderer(Preprocessor):
    def run(self, lines: list[str]) -> list[str]:
        output = []
        for block in SyntaxTreeNode(parser.parse("\n".join(lines))).children:
            if block.type == "heading" and block.map:
                output.extend(lines[slice(*block.map)])
            else:
                html = parser.renderer.render(block.to_tokens(), parser.options, {})
                output.append(self.md.htmlStash.store(html))
            output.append("")
        return output


class GitHubMarkdown(Extension):
    def extendMarkdown(self, md: Markdown) -> None:
        # This runs after normalize_whitespace (30), which would damage the placeholders, and before the fences (25).
        md.preprocessors.register(BlockRenderer(md), "github", 28)
