"""Measures how well a running cluster finds the 81 product pictures by their descriptions, also in other languages.

Usage: sentences.py HOST:PORT DATA_FOLDER, with client/python on PYTHONPATH. `translations.csv` has twenty descriptions: the
shortest of each kind of product. The pictures have misleading names: numbers, and words of another one's description.
"""

import csv
import pathlib
import random
import sys

import omma
from quality import fresh, store


def rows(path: pathlib.Path) -> list[dict[str, str]]:
    return list(csv.DictReader(path.open(encoding="utf-8")))


def main() -> None:
    """Prints a table."""
    address, data = sys.argv[1], pathlib.Path(sys.argv[2])
    captions, translations = rows(data / "captions.csv"), rows(pathlib.Path(__file__).with_name("translations.csv"))
    english = {row["class"]: row["text"] for row in captions}
    sets = {"all in English": english, "twenty in English": {row["class"]: english[row["class"]] for row in translations}}
    for language in list(translations[0])[1:]:
        sets[f"twenty in {language}"] = {row["class"]: row[language] for row in translations}
    names, dice = {}, random.Random(1)
    for n, own in enumerate(english):
        words = english[dice.choice([other for other in english if other != own])].split()
        names[own] = f"{dice.randrange(1990, 2030)}/{'_'.join(dice.sample(words, min(3, len(words))))}_{n}.jpg"
    with omma.connect(address) as db:
        images = fresh(db, "sentences")
        store(images, ((names[row["class"]], data / row["path"]) for row in captions))
        print("| descriptions | the right picture first | among 5 | among 10 | the same three without looking at names |")
        for name, texts in sets.items():
            shares = []
            for weight in (None, 0):
                found = {
                    names[right]: [hit.id for hit in images.search(text=text, k=10, text_weight=weight)]
                    for right, text in texts.items()
                }
                shares += [sum(right in ids[:k] for right, ids in found.items()) / len(found) for k in (1, 5, 10)]
            print(f"| {name} | {' | '.join(f'{share:.2f}' for share in shares)} |")


if __name__ == "__main__":
    main()
