#!/usr/bin/env bash
# Installs holdfast in one way, and uses the program outside the checkout. See test_install.py.
#   ways.sh WAY
set -eEu -o pipefail
trap 'echo "failed: $BASH_COMMAND"' ERR
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
machine=$(uname -m) architecture=$(dpkg --print-architecture)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
cd "$scratch" || exit 1
# shellcheck source=checks.sh
. "$here/checks.sh"

# cargo_install WAY ARGUMENT...: .cargo/config.toml of the checkout does not apply.
cargo_install() {
    cargo install --quiet --locked --profile "${PROFILE:-release}" --target-dir "$root/target/install" \
        --root "$scratch/$1" "${@:2}"
    expect "installed programs" holdfast "$(ls "$1/bin")"
    try_program "$scratch/$1/bin/holdfast"
}

# try_program PATH: without options, the server keeps a lock through a crash.
try_program() {
    # shellcheck disable=SC2016 # The inner shell expands them.
    unshare --net --pid --fork --mount-proc bash -ec '. "$0"; ip link set lo up; cd "$(mktemp -d data.XXXXXX)"
        start "$1"; use "$1"; crash; start "$1"; expect_held; stop' "$here/checks.sh" "$1"
}

install_git() { cargo_install git --git "file://$root"; }

install_crate() {
    (cd "$root" && cargo package --quiet --locked --no-verify --allow-dirty --target-dir "$scratch/packed")
    tar -xf packed/package/holdfast-*.crate -C packed
    expect "tests in the crate" "" "$(find packed/holdfast-* -name '*tests' -o -name tests.rs -o -name benches)"
    cargo_install crate --path packed/holdfast-*/
}

# check_links DIRECTORY: it has each file to which its manual links.
check_links() {
    local links page target
    links=$(grep -roE --include='*.md' '\]\([^)#:]+[)#]' "$1/README.md" "$1/docs")
    while IFS=: read -r page target; do ls -d "${page%/*}/${target:2:-1}" >/dev/null; done <<<"$links"
}

install_tarball() {
    mkdir tarball
    tar -xf "$root"/target/dist/holdfast-*-"$machine"-*.tar.gz -C tarball --strip-components 1
    file tarball/holdfast | grep -q ', stripped'
    check_links tarball
    try_program "$scratch/tarball/holdfast"
    in_overlay tarball "$scratch/tarball"
}

install_deb() {
    mkdir deb
    cp "$root"/target/dist/holdfast_*_"$architecture".deb deb/holdfast.deb
    dpkg-deb --extract deb/holdfast.deb unpacked
    check_links unpacked/usr/share/doc/holdfast
    in_overlay deb "$scratch/deb"
}

install_production() {
    mkdir production
    cp "$root"/target/dist/holdfast_*_"$architecture".deb production/holdfast.deb
    apt-get -qq download prometheus 2>/dev/null || { apt-get -qq update && apt-get -qq download prometheus; }
    mv prometheus_*.deb production/prometheus.deb
    cgroup=$(mktemp -d "$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)/holdfast.XXXXXX")
    trap 'find "$cgroup" -depth -type d -delete' EXIT
    unshare --net --pid --fork --kill-child --mount-proc \
        "$here/production.sh" "$root/docs/operating/production.md" "$scratch/production" "$cgroup"
}

install_wheel() {
    (cd "$root/target/dist" && sha256sum --quiet --check SHA256SUMS)
    python3 -m venv wheel
    PATH=/usr/sbin:/usr/bin
    wheel/bin/pip install --quiet --no-index --find-links "$root/target/dist" holdfast-server
    try_program "$scratch/wheel/bin/holdfast"
}

# in_overlay WAY DIRECTORY
in_overlay() {
    unshare --mount --net --pid --ipc --fork \
        "$here/overlay.sh" "$2" "$(mktemp -d "$scratch/overlay.XXXXXX")" /mnt/service.sh "$1"
}

# In a subshell, because a way may set its own trap.
("install_$1")
