"""Measures how well a running cluster finds the 81 product images by their descriptions, also in other languages.

Usage: sentences.py HOST:PORT DATA_FOLDER, with client/python on PYTHONPATH. `translations.csv` has twenty descriptions:
the shortest of each kind of product. The images have misleading names: numbers, and words of another product's
description.
"""

import csv
import pathlib
import random
import sys

import omma

from quality import ingest_all, recreate_collection


def read_csv(path: pathlib.Path) -> list[dict[str, str]]:
    return list(csv.DictReader(path.open(encoding="utf-8")))


def main() -> None:
    """Prints a table."""
    address = sys.argv[1]
    data = pathlib.Path(sys.argv[2])
    captions = read_csv(data / "captions.csv")
    translations = read_csv(pathlib.Path(__file__).with_name("translations.csv"))
    english = {row["class"]: row["text"] for row in captions}
    sets = {
        "all in English": english,
        "twenty in English": {row["class"]: english[row["class"]] for row in translations},
    }

    for language in list(translations[0])[1:]:
        sets[f"twenty in {language}"] = {row["class"]: row[language] for row in translations}

    names = {}
    rng = random.Random(1)
    for n, product in enumerate(english):
        words = english[rng.choice([other for other in english if other != product])].split()
        names[product] = f"{rng.randrange(1990, 2030)}/{'_'.join(rng.sample(words, min(3, len(words))))}_{n}.jpg"
    with omma.connect(address) as db:
        images = recreate_collection(db, "sentences")
        ingest_all(images, ((names[row["class"]], data / row["path"]) for row in captions))
        print("| descriptions | recall@1 | recall@5 | recall@10 | the same metrics without keyword search |")
        for name, texts in sets.items():
            recalls = []
            for weight in (None, 0):
                hits_by_target = {
                    names[target]: [hit.id for hit in images.search(text=text, k=10, text_weight=weight)]
                    for target, text in texts.items()
                }
                recalls += [
                    sum(target in ids[:k] for target, ids in hits_by_target.items()) / len(hits_by_target)
                    for k in (1, 5, 10)
                ]
            print(f"| {name} | {' | '.join(f'{recall:.2f}' for recall in recalls)} |")


if __name__ == "__main__":
    main()
