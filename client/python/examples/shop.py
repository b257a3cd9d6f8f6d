"""A shop: learns what makes two photos the same product, and recommends products for a customer's history.

Usage: python shop.py FOLDER PHOTO... FOLDER has a subfolder of photos for each product, 40 photos at least. The others are
ids of those that the customer has liked, such as boots/1.jpg.
"""

import sys

import omma


def main(folder: str, *liked: str) -> None:
    """Prints what was learned, and five recommendations."""
    with omma.local("omma-data") as db:
        shop = db.collection("shop", create=True)
        shop.ingest(folder, attributes=lambda id: {"product": id.partition("/")[0]})
        print(shop.learn("product"))
        for hit in shop.recommend(liked, k=5):
            print(f"{hit['product']}, because of {hit.seed_id}")


if __name__ == "__main__":
    main(*sys.argv[1:])
