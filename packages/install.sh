#!/bin/sh
# Installs the synod program for this machine from a release, if its archive has the right checksum.
#   SYNOD_INSTALL_DIR   the program's directory; ~/.local/bin by default
#   SYNOD_RELEASE_URL   where the release's files are, for example on a mirror
set -eu

# packages/set-repository fills this in for the copy in a release.
own_release=''

fail() {
  printf 'install.sh: %s\n' "$*" >&2
  exit 1
}

platform() {
  system=$(uname -s) machine=$(uname -m)
  # Under Rosetta, uname reports an Intel processor on Apple silicon.
  if [ "$system" = Darwin ] && [ "$(sysctl -n hw.optional.arm64 2>/dev/null)" = 1 ]; then machine=arm64; fi
  case $system/$machine in
    Linux/x86_64) echo x86_64-linux ;;
    Linux/aarch64 | Linux/arm64) echo aarch64-linux ;;
    Darwin/arm64) echo aarch64-darwin ;;
    MINGW* | MSYS* | CYGWIN*) fail "Synod does not run on Windows; use WSL 2" ;;
    *) fail "there is no archive for $system on $machine; build Synod from its sources" ;;
  esac
}

download() {
  curl --fail --silent --show-error --location --proto-redir =https --connect-timeout 30 --speed-time 60 \
    --output "$scratch/$1" --url "${release%/}/$1" || fail "cannot download ${release%/}/$1"
}

sha256() {
  if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi
}

main() {
  [ $# = 0 ] || fail "it takes no arguments; set SYNOD_INSTALL_DIR to choose the directory"
  release=${SYNOD_RELEASE_URL:-$own_release}
  [ -n "$release" ] || fail "this copy belongs to no release; set SYNOD_RELEASE_URL"
  for tool in curl grep gzip tar; do command -v $tool >/dev/null || fail "$tool is not installed"; done
  command -v sha256sum >/dev/null || command -v shasum >/dev/null || fail "neither sha256sum nor shasum is installed"
  platform=$(platform)
  directory=${SYNOD_INSTALL_DIR:-$HOME/.local/bin}
  case $directory in /*) ;; \~/*) directory=$HOME/${directory#??} ;; *) directory=$PWD/$directory ;; esac
  [ ! -d "$directory/synod" ] || fail "$directory/synod is a directory; set SYNOD_INSTALL_DIR to another place"

  # A rename within one file system replaces even a running program, and never leaves half of one.
  scratch=$(mkdir -p "$directory" && mktemp -d "$directory/.synod.XXXXXX") || fail "cannot write to $directory; set SYNOD_INSTALL_DIR"
  trap 'rm -rf "$scratch"' EXIT
  trap 'exit 1' HUP INT TERM

  download SHA256SUMS
  entry=$(grep -Eo "[0-9a-f]{64} [ *]synod-[-+.0-9A-Za-z]+-$platform\\.tar\\.gz" "$scratch/SHA256SUMS" | head -n 1)
  [ -n "$entry" ] || fail "SHA256SUMS lists no archive for $platform"
  archive=${entry##*[ *]}
  download "$archive"
  found=$(sha256 <"$scratch/$archive")
  [ "${found%% *}" = "${entry%% *}" ] || fail "$archive is damaged: its checksum differs from SHA256SUMS. Nothing was installed"

  (cd "$scratch" && tar -xzf "$archive" synod)
  version=$("$scratch/synod" --version) || fail "the program does not run on this machine. Nothing was installed"
  mv -f "$scratch/synod" "$directory/synod"
  printf 'Installed %s as %s\n' "$version" "$directory/synod"
  case :$PATH: in *:"$directory":*) ;; *) printf 'Add %s to your PATH.\n' "$directory" ;; esac
}

# This comes last, so that a script whose download was cut off does nothing.
main "$@"
