"""The data of the `search-` rows, from Debian's dict-gcide and dataset-fashion-mnist, and the peer faiss.

The runner's Python needs no numpy: what does need it runs as a program, `python3 -m bench.peers.search_data`.
A file of vectors has little-endian floats. Its first QUERIES vectors are the queries, and are never indexed.
"""

import base64
import collections
import functools
import gzip
import json
import math
import os
import random
import re
import sys
import time
from typing import Any

DICTIONARY, IMAGES = "/usr/share/dictd/gcide", "/usr/share/datasets/fashion-mnist"
QUERIES, VECTORS, NEAREST = 200, 60_000, 10
DIMENSIONS = {"images": 784, "text": 384}


@functools.cache
def entries() -> list[bytes]:
    """Returns the dictionary's entries in a fixed random order, as words and blanks: all engines split those alike."""
    with gzip.open(DICTIONARY + ".dict.dz") as file:
        text = file.read().translate(bytes(byte if bytes([byte]).isalnum() else 32 for byte in range(256)))
    with open(DICTIONARY + ".index", "rb") as index:
        places = {tuple(int.from_bytes(base64.b64decode(digits.rjust(8, b"A"))) for digits in line.split()[-2:]) for line in index}
    found = [b" ".join(text[start:start + size].split()) for start, size in sorted(places)]
    random.Random(1).shuffle(found)
    return found


def image_vectors(numpy: Any) -> Any:
    def images(name: str) -> Any:
        with gzip.open(f"{IMAGES}/{name}-images-idx3-ubyte.gz") as file:
            return numpy.frombuffer(file.read(), numpy.uint8, offset=16).reshape(-1, DIMENSIONS["images"])
    return numpy.concatenate([images("t10k")[:QUERIES], images("train")])


def text_vectors(numpy: Any) -> Any:
    """Reduces the TF-IDF of entries by a randomised SVD, and gives each vector the length 1."""
    texts = [collections.Counter(re.findall(rb"[a-z]{3,}", entry.lower())) for entry in entries()]
    texts = sorted(texts, key=len, reverse=True)[:QUERIES + VECTORS]
    random.Random(1).shuffle(texts)
    holders = collections.Counter(word for text in texts for word in text)
    columns = {word: i for i, word in enumerate(word for word, held in holders.items() if held >= 5)}
    rows = []
    for text in texts:
        known = [word for word in text if word in columns]
        weights = numpy.array([(1 + math.log(text[word])) * math.log(len(texts) / holders[word]) for word in known], numpy.float32)
        rows.append((numpy.array([columns[word] for word in known], int), weights / numpy.linalg.norm(weights)))
    basis = numpy.random.default_rng(1).standard_normal((len(columns), DIMENSIONS["text"]), numpy.float32)
    for _ in range(2):
        image = numpy.zeros_like(basis)
        for used, weights in rows:
            image[used] += numpy.outer(weights, weights @ basis[used])
        basis = numpy.ascontiguousarray(numpy.linalg.qr(image)[0])
    vectors = numpy.array([weights @ basis[used] for used, weights in rows])
    return vectors / numpy.linalg.norm(vectors, axis=1, keepdims=True)


def main(action: str, name: str, path: str, size: str = "0", metric: str = "") -> None:
    """`make` writes a set. `search` prints the nearest of its first `size` vectors for each query, and faiss' CPU time for one."""
    import faiss
    import numpy
    if action == "make":
        (image_vectors if name == "images" else text_vectors)(numpy).astype("<f4").tofile(path + ".new")
        os.rename(path + ".new", path)
        return
    vectors = numpy.fromfile(path, "<f4").reshape(-1, DIMENSIONS[name])
    if metric == "COSINE":
        faiss.normalize_L2(vectors)
    faiss.omp_set_num_threads(1)
    index = (faiss.IndexFlatL2 if metric == "L2" else faiss.IndexFlatIP)(DIMENSIONS[name])
    index.add(vectors[QUERIES:QUERIES + int(size)])
    began = time.process_time()
    nearest = [index.search(vectors[i:i + 1], NEAREST)[1][0].tolist() for i in range(QUERIES)]
    json.dump({"seconds": (time.process_time() - began) / QUERIES, "nearest": nearest,
               "build": f"{faiss.__version__} {faiss.get_compile_options().strip()}"}, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
