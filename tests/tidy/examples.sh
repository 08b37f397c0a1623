#!/bin/sh
# The examples in C of docs/ARCHITECTURE.md compile against today's headers.
set -eu
cd "$(dirname "$0")/../.."
count=$(grep -c '^```c$' docs/ARCHITECTURE.md)
for number in $(seq "$count"); do
    awk -v wanted="$number" '/^```/ { inside = $0 == "```c" && ++seen == wanted; next } inside' docs/ARCHITECTURE.md |
        cc -std=c17 -Wall -Wno-unused-function -Werror -I. -fsyntax-only -x c -
done
echo "$count examples compile"
