"""Online shop: learns to recognize photos of the same product, and recommends products to a customer.

Usage: python shop.py FOLDER LIKED_ID...

FOLDER has a subfolder for each product, with at least 40 photos in total. Each LIKED_ID names a photo that the customer
liked, such as boots/1.jpg.
"""

import sys

import omma


def main(folder: str, *liked_ids: str) -> None:
    """Prints what was learned, and five recommendations."""
    with omma.local("omma-data") as db:
        shop = db.collection("shop", create=True)
        shop.ingest(folder, attributes=lambda id: {"product": id.partition("/")[0]})
        print(shop.learn("product"))
        for hit in shop.recommend(liked_ids, k=5):
            print(f"{hit['product']}, because of {hit.seed_id}")


if __name__ == "__main__":
    main(*sys.argv[1:])
