#!/bin/sh
# Installs the shoal command for this user, on Linux or macOS. It needs neither root nor a compiler, and starts no agent.
set -eu

# `npm run release -- --url ADDRESS` writes that address here.
published=
# Only a tree with this file is ever replaced.
marker=INSTALLED_BY_SCRIPT
link=../lib/shoal/bin/shoal

usage() {
  cat <<'END'
Usage: install.sh [ADDRESS]

Installs the release that ADDRESS serves, which may also be a folder.
Without it: the checkout or the release that contains this script.
The files go to ~/.local, or to SHOAL_PREFIX.
END
}

fail() {
  printf 'shoal: %s\n' "$1" >&2
  exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }
exists() { [ -e "$1" ] || [ -L "$1" ]; }
refuse() { fail "$1 is not from this script: remove it, or name another folder in SHOAL_PREFIX"; }

clean_up() {
  if exists "$work/previous" && ! exists "$tree"; then mv "$work/previous" "$tree"; fi
  rm -rf "$work"
}

# Copies a file of the release into the work folder.
get() {
  url=$from/$(printf %s "$1" | sed 's/+/%2B/g')
  case $from in
    /*) cp "$from/$1" "$work/$1" ;;
    *) if has curl; then curl -fsSL -o "$work/$1" "$url"; else wget -q -O "$work/$1" "$url"; fi ;;
  esac || fail "cannot get $1 from $from: check the address, and that curl or wget is installed"
}

# Prints a checksum file as `SUM  NAME`. It may have a byte order mark, UTF-16, CRLF, or the forms of --binary and --tag.
read_sums() {
  LC_ALL=C tr -d '\000\200-\377' <"$1" | tr '\r\t' '\n ' | sed -En \
    -e 's/^ *SHA(2-)?256 ?\((.*)\) ?= ([0-9a-fA-F]{64}) *$/\3  \2/' \
    -e 's|^ *([0-9a-fA-F]{64}) +\*?(\./)?([^ ]+) *$|\1  \3|p'
}

# Prints the release's first file whose name matches a pattern.
find_file() { cut -c67- "$work/sums" | grep -Ex "$1" | head -n 1; }

# Unpacks one file of the release, if it has the listed checksum.
unpack() {
  get "$1"
  sum=$(if has sha256sum; then sha256sum; else shasum -a 256; fi <"$work/$1")
  grep -qiFx "${sum%% *}  $1" "$work/sums" || fail "the SHA-256 of $from/$1 is wrong: nothing was installed"
  rm -rf "$work/shoal"
  mkdir "$work/shoal"
  tar -xzof "$work/$1" -C "$work/shoal" --strip-components 1
}

stage_release() {
  get SHA256SUMS
  read_sums "$work/SHA256SUMS" >"$work/sums"
  case $(uname -s)-$(uname -m) in
    Linux-x86_64) file=$(find_file 'shoal-[0-9A-Za-z.-]+\+node-linux-x64\.tar\.gz') ;;
    Linux-aarch64) file=$(find_file 'shoal-[0-9A-Za-z.-]+\+node-linux-arm64\.tar\.gz') ;;
    *) file= ;;
  esac
  [ -z "$file" ] || unpack "$file"
  # The Node of a package runs neither on macOS, nor with musl or an old glibc.
  if ! "$work/shoal/bin/node" --version >/dev/null 2>&1; then
    has node || fail 'the packaged Node does not run here: install libatomic if this is Linux with glibc, or else Node 26.10 or later, and try again'
    file=$(find_file 'shoal-[0-9A-Za-z.-]+\.tgz')
    [ -n "$file" ] || fail "$from has no release of Shoal: check the address"
    unpack "$file"
  fi
  # `shoal node add` takes the packages of other hosts from there.
  printf '%s\n' "$from" >"$work/shoal/RELEASE_URL"
}

stage_checkout() {
  { has node && has npm; } || fail 'a checkout needs Node 26.10 or later with npm: install them, and try again'
  node "$here/scripts/package/client.mjs" "$work/shoal"
}

main() {
  case ${1-} in -h | --help) usage && exit ;; esac
  # In a pipe, $0 is the shell's name.
  here=
  case $0 in *install.sh) here=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd) ;; esac
  if [ $# -gt 0 ]; then from=$1
  elif [ -n "$here" ] && [ -f "$here/scripts/package/client.mjs" ]; then from=
  elif [ -n "$here" ] && read_sums "$here/SHA256SUMS" 2>/dev/null | grep -q '  shoal-'; then from=$here
  elif [ -n "$published" ]; then from=$published
  else fail "give the release's address too: curl -fsSL ADDRESS/install.sh | sh -s ADDRESS"
  fi
  case $from in
    http://* | https://*) from=${from%/} ;;
    '') [ $# = 0 ] || fail 'the address is empty: see install.sh --help' ;;
    *) from=$(CDPATH='' cd -- "$from" 2>/dev/null && pwd) || fail "'$1' is no folder, and no address of http or https" ;;
  esac

  prefix=${SHOAL_PREFIX:-$HOME/.local}
  { mkdir -p "$prefix/bin" "$prefix/lib" && [ -w "$prefix/bin" ] && [ -w "$prefix/lib" ]; } 2>/dev/null ||
    fail "cannot write to $prefix: name another folder in SHOAL_PREFIX"
  prefix=$(CDPATH='' cd -- "$prefix" && pwd)
  tree=$prefix/lib/shoal
  ! exists "$tree" || [ -f "$tree/$marker" ] || refuse "$tree"
  ! exists "$prefix/bin/shoal" || [ "$(readlink "$prefix/bin/shoal")" = "$link" ] || refuse "$prefix/bin/shoal"
  # Beside its final place, so that the new tree replaces the old one by a rename.
  work=$(mktemp -d "$prefix/lib/.shoal-XXXXXX")
  trap clean_up EXIT
  trap 'exit 130' HUP INT TERM
  if [ -n "$from" ]; then stage_release; else stage_checkout; fi
  version=$("$work/shoal/bin/shoal" --version) || fail 'the new command does not run: nothing was installed'
  echo 'install.sh has made this folder, and replaces all of it.' >"$work/shoal/$marker"

  # Between the two renames there is no client.
  trap '' HUP INT TERM
  ! exists "$tree" || mv "$tree" "$work/previous"
  mv "$work/shoal" "$tree"
  ln -sf "$link" "$prefix/bin/shoal"
  printf 'Installed %s as %s.\n' "${version%% (*}" "$prefix/bin/shoal"
  [ "$(command -v shoal)" = "$prefix/bin/shoal" ] ||
    printf "Run this line, and add it to your shell's profile:\n  export PATH=\"%s:\$PATH\"\n" "$prefix/bin"
}

# A download that ends early runs nothing.
main "$@"
