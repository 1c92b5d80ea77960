"""Sphinx settings for `make docs`."""
from pathlib import Path

from neo.own_version import __version__

project = 'NEO'
release = __version__
extensions = ['myst_parser']
exclude_patterns = ['README.md']        # index.rst includes it
myst_heading_anchors = 4                # the anchors that GitHub and GitLab give to headings
smartquotes = False                     # they would turn `--` into a dash
highlight_language = 'none'
html_theme = 'furo'
html_title = 'NEO ' + release
html_show_copyright = False
html_copy_source = False
html_static_path = ['site/site.css']
html_css_files = ['site.css']
html_search_scorer = str(Path(__file__).parent / 'site/scorer.js')


def link_to_index(app, page, source):
    """On the web site, README.md is no page of its own, so links to it lead to the index."""
    if '/' not in page:         # design/ has its own README.md
        source[0] = source[0].replace('](README.md', '](index.rst')


def setup(app):
    app.connect('source-read', link_to_index)
