#!/bin/sh
# The examples in C of these pages compile against today's headers.
set -eu
cd "$(dirname "$0")/../.."
for page in docs/ARCHITECTURE.md docs/ADDING-A-COMMAND.md; do
    count=$(grep -c '^```c$' "$page")
    for number in $(seq "$count"); do
        awk -v wanted="$number" '/^```/ { inside = $0 == "```c" && ++seen == wanted; next } inside' "$page" |
            cc -std=c23 -Wall -Wno-unused-function -Werror -I. -fsyntax-only -x c -
    done
    echo "$page: $count examples compile"
done
