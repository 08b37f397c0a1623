#!/usr/bin/env bash
# Every shell script passes shellcheck.
set -euo pipefail
cd "${SOURCE:-$(dirname "${BASH_SOURCE[0]}")/../..}"
files() {
    git ls-files -co --exclude-standard 2>/dev/null ||
        find . \( -name .git -o -name build -o -name node_modules \) -prune -o -type f -print
}
mapfile -t scripts < <(files | while read -r file; do
    [ -f "$file" ] || continue
    read -r -n 40 first <"$file" || true
    case $first in '#!'*sh) echo "$file" ;; esac
done)
[ ${#scripts[@]} -gt 0 ] || { echo "no scripts found"; exit 1; }
shellcheck -S warning "${scripts[@]}"
echo "${#scripts[@]} scripts checked"
