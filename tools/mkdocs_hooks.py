"""Adapts docs/, which is written to be read in the repository, to MkDocs.

The project has no public URL, so each file outside docs/ that a page links to becomes a page under repository/.
"""
import json
import os
import pathlib
import re
import tempfile

from mkdocs.structure.files import File
from pymdownx.slugs import slugify

ROOT = pathlib.Path(__file__).resolve().parents[1]
DOCS = ROOT / "docs"
NAMED_IN_CONFIG = [ROOT / "CHANGELOG.md", ROOT / "apps/console/page/icon.svg"]
IMAGES = ".svg", ".png"
FENCE = r"^[ ]*(?P<fence>`{3,}).*?^[ ]*(?P=fence)$"
# These two also match code, so that its contents are skipped.
LINK = re.compile(rf'(?ms){FENCE}|`[^`\n]+`|(?:(?<=\]\()|(?<=<img src="))(?![a-z]+:)(?P<path>[^)#"\s]+)')
LIST_INTRODUCTION = re.compile(rf"(?ms){FENCE}|^(?!- |\d+\. )(?P<line>[^\s][^\n]*\n)(?=- |1\. )")
TEXT_BLOCK = re.compile(r"(?ms)(?P<command>^```\n\n)?^```text\n(?P<text>.*?)(?=^```$)")
TEST_COMMENT = re.compile(r"(?ms)^[ ]*<!-- test\b.*?-->")

copies = tempfile.TemporaryDirectory()
origins = {}  # the repository's path for each path in the site
searchable = set()


def site_path(path):
    if path.is_relative_to(DOCS) and not path.is_dir():
        return str(path.relative_to(DOCS))
    name = f"repository/{path.relative_to(ROOT)}".replace("/.", "/_")  # MkDocs skips hidden files
    return name if path.suffix in (".md", *IMAGES) else name + ".md"


def as_markdown(path):
    if path.suffix == ".md":
        return path.read_text()
    title = f"# {path.relative_to(ROOT)}\n\n"
    if path.is_dir():
        return title + "".join(f"- `{each.name}/`\n" if each.is_dir() else f"- [{each.name}]({path.name}/{each.name})\n"
                               for each in sorted(path.glob("[!._]*")))
    return f"{title}`````{path.suffix[1:]}\n{path.read_text(errors='replace')}\n`````\n"


def classify(block):
    """Adds classes for site.css. Tables, diagrams and help texts are laid out in columns, so they must not wrap."""
    classes = " .output" if block["command"] else ""
    if not block["command"] or "│" in block["text"]:
        classes += " .columns"
    return f"{block['command'] or ''}```{{.text{classes}}}\n{block['text']}"


def on_config(config):
    config["mdx_configs"]["toc"]["slugify"] = slugify(case="lower")  # the same anchors as on GitHub


def on_files(files, config):
    origins.clear()
    pending = [*DOCS.rglob("*.md"), *NAMED_IN_CONFIG]
    while pending:
        path = pending.pop()
        name = site_path(path)
        if name in origins or not path.exists():  # MkDocs reports the broken link
            continue
        origins[name] = path
        text = as_markdown(path) if name.endswith(".md") else ""
        pending += [(path.parent / link["path"]).resolve() for link in LINK.finditer(text) if link["path"]]
        if name.startswith("repository/"):
            copy = pathlib.Path(copies.name, name)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(text.encode() or path.read_bytes())
            files.append(File(name, copies.name, config["site_dir"], config["use_directory_urls"]))
    return files


def on_nav(nav, **_):
    searchable.update(page.url for page in nav.pages)


def on_page_markdown(markdown, page, **_):
    directory = origins[page.file.src_uri].parent

    def relocate(path):
        return os.path.relpath(site_path((directory / path).resolve()), os.path.dirname(page.file.src_uri) or ".")

    if directory == DOCS:
        markdown = TEST_COMMENT.sub("", markdown)
    if origins[page.file.src_uri].suffix == ".md":
        markdown = TEXT_BLOCK.sub(classify, markdown)
    markdown = LINK.sub(lambda link: relocate(link["path"]) if link["path"] else link[0], markdown)
    # Unlike CommonMark, MkDocs needs an empty line between a paragraph and a list.
    return LIST_INTRODUCTION.sub(lambda match: match[0] + "\n" if match["line"] else match[0], markdown)


def on_post_build(config):
    """Limits the search to the pages in the navigation. Developer notes and source files would bury the guides."""
    path = pathlib.Path(config["site_dir"], "search/search_index.json")
    index = json.loads(path.read_text())
    index["docs"] = [entry for entry in index["docs"] if entry["location"].partition("#")[0] in searchable]
    path.write_text(json.dumps(index))
