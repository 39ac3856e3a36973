"""Lets mkdocs build the site from docs/ as it is written for the repository's readers."""
import os
import pathlib
import re

# Notes for Holdfast's developers. They would bury the guides in the navigation and in searches.
INTERNAL = "behaviour/", "decisions/"


def on_files(files, **_):
    for file in [file for file in files if file.src_uri.startswith(INTERNAL)]:
        files.remove(file)
    return files


def on_post_build(config, **_):
    """The theme in Debian 12 requests scripts that it doesn't have, and jQuery under another name. The menu on a phone
    needs jQuery."""
    site = pathlib.Path(config["site_dir"])
    for page in site.glob("*.html"):
        html = page.read_text()
        for script in site.glob("js/jquery-*.min.js"):
            html = re.sub(r"jquery-[\d.]+\.min\.js", script.name, html)
        page.write_text(re.sub(r'<script src="\.?/?(js/.*?)".*?</script>', lambda tag: tag[0] if (site / tag[1]).exists() else "", html))


def on_page_markdown(markdown, page, **_):
    def without_outside_link(link):
        target = os.path.normpath(os.path.join(os.path.dirname(page.file.src_path), link[2]))
        return link[1] if target.startswith(("..", *INTERNAL)) else link[0]

    # The site doesn't contain the source code and the internal notes.
    markdown = re.sub(r"\[([^\]]*)\]\(([^)]*)\)", without_outside_link, markdown)
    # Unlike CommonMark, mkdocs needs an empty line between a paragraph and a list. Odd parts are code.
    parts = re.split(r"(?ms)(^```.*?^```)", markdown)
    parts[::2] = [re.sub(r"(?m)^(?!- |\d+\. )(\S.*\n)(?=- |1\. )", r"\1\n", text) for text in parts[::2]]
    return "".join(parts)
