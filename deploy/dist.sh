#!/usr/bin/env bash
# Builds the release files: an archive for each platform, a Debian package for each Linux platform, the
# SDKs' packages, and SHA256SUMS. The same commit and tools give the same bytes. Needs GNU tar and coreutils,
# dpkg-deb, Node.js 26 or later with npm, and Python with setuptools.
#
# Usage, from the repository root: [VERSION=v1.2.3] deploy/dist.sh DIR OS/ARCH...
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C CGO_ENABLED=0 GO=${GO:-go}
GOTOOLCHAIN=$(deploy/toolchain.sh)
export GOTOOLCHAIN

fail() {
  echo "dist: $*" >&2
  exit 2
}

check_arguments() {
  (($# > 1)) || fail "no platform given; set PLATFORMS, such as PLATFORMS=linux/amd64"
  for platform in "${@:2}"; do
    [[ $platform =~ ^(linux|darwin)/(amd64|arm64)$ ]] ||
      fail "unsupported platform \"$platform\"; use linux/amd64, linux/arm64, darwin/amd64 or darwin/arm64"
    [[ $platform != linux/* ]] || command -v dpkg-deb >/dev/null ||
      fail "the package for $platform needs dpkg-deb; install dpkg"
  done
  [[ ${VERSION:-0} =~ ^v?[0-9][0-9A-Za-z.+-]*$ ]] ||
    fail "invalid VERSION \"$VERSION\"; use a version such as v1.2.3 or v1.2.3-rc.1"
}

# version_of prints the version that a binary reports.
version_of() {
  local version=${VERSION:-} release
  if [[ -z $version ]]; then
    release=$(sed -n 's/^const Release = "\(.*\)"$/\1/p' server/version.go)
    version=$("$GO" version -m "$1" | awk '$1 == "mod" { print $3 }' | sed -E "s/^(v0\.0\.0|\(devel\))/$release/")
  fi
  echo "${version#v}"
}

build_archive() {
  local files=$1 name=$2
  tar --create --directory "$files" --transform "s,^,$name/," --owner 0 --group 0 --numeric-owner \
    --mtime "@$SOURCE_DATE_EPOCH" nekoq THIRD_PARTY_NOTICES | gzip --no-name >"$work/out/$name.tar.gz"
}

build_package() {
  local files=$1 version=$2 arch=$3
  local root=$files/package doc=$files/package/usr/share/doc/nekoq

  install -D -m 755 -t "$root/usr/bin" "$files/nekoq"
  install -D -m 644 -t "$root/usr/lib/systemd/system" deploy/systemd/nekoq.service
  install -D -m 640 -t "$root/etc/nekoq" deploy/systemd/nekoq.env
  install -D -m 644 -t "$doc" docs/start/install.md "$files/THIRD_PARTY_NOTICES"

  # Debian sorts a pre-release before its release only if it follows a tilde.
  version=${version/-/\~}
  version=${version//-/.}
  local size
  size=$(du --summarize --apparent-size --block-size 1K "$root" | cut -f1)
  install -D -m 755 -t "$root/DEBIAN" deploy/debian/{postinst,prerm,postrm}
  sed "s/@VERSION@/$version/; s/@ARCH@/$arch/; s/@SIZE@/$size/" deploy/debian/control >"$root/DEBIAN/control"
  echo /etc/nekoq/nekoq.env >"$root/DEBIAN/conffiles"
  (cd "$root" && find usr -type f | sort | xargs md5sum >DEBIAN/md5sums)

  dpkg-deb --root-owner-group -Zgzip -z6 --build "$root" "$work/out/nekoq_${version}_$arch.deb" >/dev/null
}

check_arguments "$@"
out=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/out"
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

for platform in "${@:2}"; do
  echo "Building $platform"
  export GOOS=${platform%/*} GOARCH=${platform#*/}
  files=$work/$GOOS-$GOARCH
  "$GO" build -trimpath -buildvcs=auto -ldflags "-s -w ${VERSION:+-X nekoq/server.version=$VERSION}" \
    -o "$files/nekoq" ./cmd/nekoq
  version=$(version_of "$files/nekoq")
  deploy/notices.sh >"$files/THIRD_PARTY_NOTICES"

  build_archive "$files" "nekoq_${version}_${GOOS}_$GOARCH"
  [[ $GOOS != linux ]] || build_package "$files" "$version" "$GOARCH"
done

client/python/build-wheel "$version" "$work/out"
client/typescript/build-package "$version" "$work/out"

# The files of an earlier run are replaced only after every platform has been built.
(cd "$work/out" && sha256sum nekoq[_-]* >SHA256SUMS)
mkdir -p "$out"
rm -f "$out"/nekoq_*.{tar.gz,deb} "$out"/nekoq-*.{whl,tgz}
mv "$work"/out/* "$out"
ls -d "$out"/*
