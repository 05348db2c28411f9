"""An mdBook preprocessor for pages that are written to be read in the repository.

The README and the changelog become pages of the site. It does not contain the source code, so a link
to a source file or directory becomes text that gives its path in the repository. A placeholder such
as <id> is escaped, because a browser would take it for an HTML tag and hide it.
"""

import json
import posixpath
import re
import sys
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parent.parent
# The pages of the site that come from files outside docs/.
ROOT_PAGES = {"README.md": "index.md", "CHANGELOG.md": "changelog.md"}
# Code is matched first, so that text in it is never changed.
SYNTAX = re.compile(
    r"""
      ^\ *```.*?^\ *```                          # a code block
    | (?<=\n\n)(?:\ {4}[^\n]*\n)+                # an indented code block
    | (?P<ticks>`+)(?:(?!\n\n).)+?(?P=ticks)     # inline code
    | \[(?P<text>(?:`[^`]*`|[^\[\]`])+)\]\((?P<target>[^()\s\#:]+)(?P<anchor>\#[^)]*)?\)
    | (?P<placeholder>(?<!\\)<(?=[A-Za-z])(?!br>|https?:))
    """,
    re.DOTALL | re.MULTILINE | re.VERBOSE,
)


def adapt_page(markdown, source, page):
    """Adapts the repository's file `source`, which is `page` in the site."""

    def rewrite(match):
        if match["placeholder"]:
            return "&lt;"
        if not match["target"]:
            return match[0]
        path = posixpath.normpath(posixpath.join(posixpath.dirname(source), match["target"]))
        if not (REPOSITORY / path).exists():
            # The link check reports it.
            return match[0]
        if path in ROOT_PAGES or path.startswith("docs/"):
            target = ROOT_PAGES.get(path, path.removeprefix("docs/"))
            target = posixpath.relpath(target, posixpath.dirname(page) or ".")
            return f"[{match['text']}]({target}{match['anchor'] or ''})"
        if f"/{path}".endswith("/" + match["text"].strip("`/")):
            return f"`{path}`"
        return f"{match['text']} (`{path}`)"

    return SYNTAX.sub(rewrite, markdown)


def adapt(items):
    for chapter in (item["Chapter"] for item in items if "Chapter" in item):
        if chapter["path"] is None:
            # The entries of SUMMARY.md without a file stand for the changelog and the README.
            source = "CHANGELOG.md" if chapter["name"] == "Changelog" else "README.md"
            chapter["path"] = chapter["source_path"] = ROOT_PAGES[source]
            chapter["content"] = (REPOSITORY / source).read_text(encoding="utf-8")
        else:
            source = "docs/" + chapter["source_path"]
        chapter["content"] = adapt_page(chapter["content"], source, chapter["path"])
        adapt(chapter["sub_items"])


# mdBook first runs this with the arguments `supports RENDERER`, and expects the exit status 0.
if len(sys.argv) == 1:
    _, book = json.load(sys.stdin)
    adapt(book["items"])
    json.dump(book, sys.stdout)
