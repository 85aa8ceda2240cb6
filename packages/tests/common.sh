# Sourced by each test, whose argument is the directory of a release.
set -euo pipefail
release=$(realpath "${1:?usage: $0 RELEASE_DIRECTORY}")
tests=$(realpath "$(dirname "$0")")
[ "$(id -u)" = 0 ] || { echo "$0 needs root, to create namespaces" >&2; exit 1; }

# Packages use fixed ports and paths, so the test starts again as process 1 of its own namespaces, which end with it.
if [ $$ != 1 ]; then
  scratch=$(mktemp -d)
  trap 'rmdir "$scratch"' EXIT
  env -i PATH="$PATH" HOME="$scratch" unshare --net --mount --pid --fork --kill-child --mount-proc "$0" "$release"
  exit
fi
mount -t tmpfs scratch "$HOME"
mount -t tmpfs run /run
cd "$HOME"
ip link set lo up

fail() { echo "$0: $*" >&2; exit 1; }

retry() {
  local deadline=$((SECONDS + 60))
  until "$@" >attempt.log 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "'$*' failed for 60 s: $(tail -n 20 ./*.log)"
    sleep 0.3
  done
}

# The arguments of these two are a client's command.
reads() {
  retry "$@" get greeting --print-value-only
  grep -qx hello attempt.log || fail "expected hello from '$*', got '$(cat attempt.log)'"
}
writes() {
  retry "$@" put greeting hello
  reads "$@"
}

# runc works with both versions of cgroups, and with a mix of them; crun does not.
engine() { podman --runtime runc --root "$HOME/store" --storage-driver vfs --cgroup-manager cgroupfs --events-backend none "$@"; }

# Sets $image to the name of the default image.
load_images() {
  engine load --quiet --input "$release"/synod-*-images.tar >/dev/null
  image=$(engine images --format '{{.Repository}}:{{.Tag}}' | grep -vE -- '-(nonroot|kubeadm)$|/etcd:')
}

# start NAME ARGUMENTS. Podman's default limits are higher than some machines allow.
start() {
  engine run --detach --pull=never --ulimit nofile=4096:4096 --ulimit nproc=4096:4096 \
    --log-driver k8s-file --log-opt "path=$HOME/$1.log" --name "$@" >/dev/null
}

stop() {
  engine stop "$1" >/dev/null
  local status
  status=$(engine inspect --format '{{.State.ExitCode}}' "$1")
  [ "$status" = 0 ] || fail "$1 exited with status $status after SIGTERM"
  engine rm "$1" >/dev/null
}
