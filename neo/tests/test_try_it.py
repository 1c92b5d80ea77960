"""docs/try-it.md begins with README's first steps, which the rehearsal runs."""
from .pages import DOCS
from .rehearsal.manual import Manual

README = 'README', 'NEO'
PAGE = 'try-it', 'Try it'


def test_the_first_steps_are_those_of_the_readme() -> None:
    manual = Manual(lambda path: (DOCS.parent / path).read_text().replace('```python', '```sh'))
    (run, _), imports, example = manual.blocks(*README)[:3]
    assert manual.blocks(*PAGE) == [[run], imports + example]
    assert manual.quoted(*PAGE, '.venv/bin/neoctl') == manual.quoted(*README, '.venv/bin/neoctl')
