"""Computes directions for broad categories such as "dog", which covers 118 of the model's classes.

The classifier was trained to tell the classes of a category apart, so their weights largely cancel out in a sum. Instead,
each category gets its own linear classifier, fitted by ridge regression to one prototype for each class. No images are
needed: embeddings have no negative values, so the positive weights of a class approximate its typical embedding.
"""

import numpy as np

# The regularization strength, relative to the mean squared length of a prototype.
RIDGE = 2.0
# Images score lower for a category than for their own class, but all words share one match threshold. To compensate, a
# direction includes this multiple of the uniform unit vector. Its cosine similarity with any photo is about 0.5, so it
# raises all scores by about 0.05.
BIAS = 0.1


def directions(class_weights, categories):
    """Returns a direction for each category, which is a sequence of row indexes into the centered `class_weights`."""
    prototypes = normalize(np.maximum(class_weights, 0))
    prototypes -= prototypes.mean(axis=0)
    class_count, dimension = prototypes.shape
    labels = np.array([np.isin(np.arange(class_count), members) for members in categories], np.float64)

    gram = prototypes @ prototypes.T
    penalty = RIDGE * gram.diagonal().mean() * np.eye(class_count)
    weights = labels @ np.linalg.solve(gram + penalty, prototypes)

    weights -= weights.mean(axis=1, keepdims=True)
    return normalize(weights) + BIAS / np.sqrt(dimension)


def normalize(rows):
    return rows / np.linalg.norm(rows, axis=1, keepdims=True)
