"""Splits Rust source code into tokens, and drops comments and the code that only tests compile."""

import re
from typing import NamedTuple

TOKEN = re.compile(
    r"""(?P<comment>//[^\n]*|/\*)
    | [bc]?r(?P<hashes>\#*)".*?"(?P=hashes)  # a raw string
    | "(?:[^"\\]|\\.)*"                      # a string
    | '(?:[^'\\]|\\.[^']*)'                  # a character, but not a lifetime
    | (?:r\#)?\w+ | :: | \S""",
    re.VERBOSE | re.DOTALL,
)
COMMENT_DELIMITER = re.compile(r"/\*|\*/")
TEST_ATTRIBUTE = re.compile(r"#\[cfg\((test|fuzzing|all\(test,.*\)|any\(test,fuzzing\))\)\]")
OPENING = {"(", "[", "{"}
CLOSING = {")", "]", "}"}
# After these keywords, a comma belongs to generics and does not end the item.
ITEM_KEYWORDS = {"const", "enum", "fn", "impl", "let", "static", "struct", "trait", "type"}


class Token(NamedTuple):
    text: str
    line: int


def tokenize(source: str) -> list[Token]:
    tokens = []
    position = line_position = 0
    line = 1
    while match := TOKEN.search(source, position):
        position = match.end()
        if match["comment"] == "/*":
            position = find_comment_end(source, position)
        elif not match["comment"]:
            line += source.count("\n", line_position, match.start())
            line_position = match.start()
            tokens.append(Token(match[0], line))
    return tokens


def find_comment_end(source: str, start: int) -> int:
    """Returns the position after a block comment whose text begins at `start`. Such comments can be nested."""
    depth = 1
    for match in COMMENT_DELIMITER.finditer(source, start):
        depth += 1 if match[0] == "/*" else -1
        if depth == 0:
            return match.end()
    return len(source)


def find_group_end(tokens: list[Token], start: int) -> int:
    """Returns the index after the bracket that closes the one at `start`."""
    depth = 0
    for index in range(start, len(tokens)):
        depth += (tokens[index].text in OPENING) - (tokens[index].text in CLOSING)
        if depth == 0:
            return index + 1
    return len(tokens)


def find_item_end(tokens: list[Token], index: int) -> int:
    """Returns the index after the item, statement, field or match arm that begins at `index`."""
    terminators = {";", ","}
    while index < len(tokens) and tokens[index].text not in CLOSING:
        text = tokens[index].text
        index = find_group_end(tokens, index) if text in OPENING else index + 1
        if text in ITEM_KEYWORDS:
            terminators = {";"}
        following = tokens[index].text if index < len(tokens) else ""
        if text in terminators or (text == "{" and following not in {*terminators, "else"}):
            break
    return index


def production_tokens(source: str) -> list[Token]:
    """Returns the tokens outside the items that have an attribute such as `#[cfg(test)]`."""
    tokens = tokenize(source)
    kept = []
    index = 0
    while index < len(tokens):
        if join(tokens[index : index + 3]) == "#[cfg":
            end = find_group_end(tokens, index + 1)
            if TEST_ATTRIBUTE.fullmatch(join(tokens[index:end])):
                index = find_item_end(tokens, end)
                continue
        kept.append(tokens[index])
        index += 1
    return kept


def count_lines(tokens: list[Token]) -> int:
    return len({token.line + offset for token in tokens for offset in range(token.text.count("\n") + 1)})


def join(tokens: list[Token]) -> str:
    return "".join(token.text for token in tokens)
