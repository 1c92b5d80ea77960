"""Texts of others, in logs and on terminals: what would move a cursor or begin a line is written as
Python writes it."""


def printable(text: str) -> str:
    return text if text.isprintable() else ''.join([
        character if character.isprintable() else repr(character)[1:-1] for character in text])
