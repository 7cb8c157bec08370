#!/usr/bin/env bash
# Prints the licences of all third-party code in the binary for GOOS and GOARCH: Go, the linked modules, and
# the portal's libraries and fonts. Fails if a module has no licence file. Run it from the repository root.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C CGO_ENABLED=0 GO=${GO:-go}
GOTOOLCHAIN=$(deploy/toolchain.sh)
export GOTOOLCHAIN

# section prints a file under a heading.
section() {
  printf '\n%s\n%s\n%s\n\n' "$rule" "$1" "$rule"
  cat "$2"
}
rule=$(printf '=%.0s' {1..80})

# licence_files prints the licence files of the given directories.
licence_files() {
  find "$@" -maxdepth 1 -type f ! -name '*.go' \
    \( -iname '*licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' -o -iname 'patents*' \) | sort
}

echo "NekoQ contains the following third-party software, each under its own licence."
echo "The Go modules are unmodified; 'go mod download MODULE@VERSION' fetches their source code."

# Some distributions keep Go's licence beside GOROOT, or with the documentation.
goroot=$("$GO" env GOROOT)
for licence in "$goroot/LICENSE" "$goroot/../LICENSE" /usr/share/{doc,licenses}/"$(basename "$goroot")"{-go/copyright,/LICENSE}; do
  [[ ! -f $licence ]] || break
done
section "The Go runtime and standard library, $("$GO" env GOVERSION)" "$licence"

# A licence may be in the directory of a linked package, or in any above it up to the module's root.
declare -A roots directories
packages=$("$GO" list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}' ./cmd/nekoq)
while IFS='|' read -r module root dir; do
  roots[$module]=$root
  while [[ $dir == "$root"* ]]; do
    directories[$module]+=$dir$'\n'
    dir=${dir%/*}
  done
done <<<"$packages"

for module in $(printf '%s\n' "${!roots[@]}" | sort); do
  mapfile -t dirs < <(printf %s "${directories[$module]}" | sort -u)
  mapfile -t files < <(licence_files "${dirs[@]}")
  if ((${#files[@]} == 0)); then
    echo "notices: no licence file found for $module in \"${roots[$module]}\"" >&2
    exit 1
  fi
  for file in "${files[@]}"; do
    section "$module: ${file#"${roots[$module]}"/}" "$file"
  done
done

section "JavaScript libraries of the portal and the manual" portal/lib/LICENSES.txt
section "Fonts of the portal" portal/fonts/LICENSE
