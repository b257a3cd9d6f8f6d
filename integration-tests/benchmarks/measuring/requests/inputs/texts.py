"""Generates natural text queries that never repeat."""

import random
from collections.abc import Iterator

WORDS = {
    "color": "red, blue, green, yellow, black, white, gray, brown, orange, pink, purple, beige, navy, silver",
    "quality": "old, new, small, large, vintage, modern, striped, shiny, worn, handmade, cheap, elegant, broken, wet",
    "garment": "dress, shirt, jacket, hat, skirt, sweater, raincoat, scarf, t-shirt, hoodie, blouse, coat, uniform",
    "thing": (
        "bicycle, kettle, lamp, sofa, guitar, backpack, umbrella, camera, clock, boat, tractor, suitcase, teapot, "
        "chair, mirror, bottle, basket, skateboard, piano, tent, laptop, vase, ladder, motorcycle, carpet"
    ),
    "food": (
        "apples, bananas, tomatoes, lemons, peppers, mushrooms, avocados, potatoes, peaches, melons, onions, "
        "orange juice, oat milk, yogurt, bread, cheese, strawberries, pasta, carrots, ginger"
    ),
    "animal": "dog, cat, horse, fox, parrot, sheep, rabbit, squirrel, duck, cow, turtle, goat, seagull, puppy",
    "person": "woman, man, girl, boy, student, farmer, tourist, chef, grandmother, musician, nurse, cyclist",
    "activity": "walking, sitting, waiting, sleeping, playing, standing, running, resting, eating, hiding",
    "place": (
        "on the beach, in a kitchen, at the market, in the snow, by a lake, in a garden, on a busy street, "
        "in the forest, at a train station, on a balcony, in front of a brick wall, under a bridge, in a supermarket"
    ),
    "time": (
        "at sunset, at night, in the rain, on a foggy morning, in autumn, on a sunny afternoon, in winter, "
        "after a storm, during a festival, at dawn"
    ),
    "style": "close-up, blurry photo, black and white photo, studio shot, aerial view, snapshot, watercolor painting",
}
SHORT_QUERIES = (
    "{color} {garment}",
    "{quality} {thing}",
    "{quality} {color} {garment}",
    "{quality} {color} {thing}",
    "{food} and {food}",
    "{food} {place}",
    "{animal} {time}",
    "{color} {animal} {activity}",
    "{person} in {color} {garment}",
)
SENTENCES = (
    "a {person} in a {color} {garment} {activity} {place}",
    "a {animal} is {activity} next to the {quality} {thing} {time}",
    "{style} of {food} and {food} {place}",
    "the {quality} {color} {thing} that we saw {place} {time}",
    "A {person} wearing a {color} {garment} is buying {food} {place}, while a {animal} is {activity} nearby.",
    "{style} of a {person} and a {animal} {activity} {place} {time}, with a {color} {thing} in the background",
)


class RandomWords(dict[str, str]):
    """Gives `str.format_map` a new word for every placeholder."""

    def __init__(self, generator: random.Random):
        self.generator = generator

    def __missing__(self, category: str) -> str:
        return self.generator.choice(WORDS[category].split(", "))


def unique_queries(seed: int = 1) -> Iterator[str]:
    """Alternates between short queries and sentences. Only sentences remain after about 10,000 short queries."""
    generator = random.Random(seed)
    words = RandomWords(generator)
    seen = set()
    while True:
        for templates in (SHORT_QUERIES, SENTENCES):
            candidates = (generator.choice(templates).format_map(words) for _ in range(100))
            if text := next((text for text in candidates if text not in seen), None):
                seen.add(text)
                yield text
