# Installs the tools of a step, unless they exist. Debian packages need root. All other tools go to
# `$tools`, below Cargo's target directory.
# shellcheck shell=bash disable=SC2154 # runner.sh sets `tools`

has() { command -v "$1" >/dev/null; }

# exclusively NAME COMMAND...: runs the command under a lock, because steps may run at the same time.
exclusively() { (flock 9 && "${@:2}" 9>&-) 9>"$tools/$1.lock"; }

apt_install() {
  local install=(apt-get install -y -qq --no-install-recommends -o DPkg::Lock::Timeout=600 "$@")
  ((EUID == 0)) && has apt-get || { echo "install the Debian package $*, or its equivalent" >&2; return 1; }
  export DEBIAN_FRONTEND=noninteractive
  "${install[@]}" >/dev/null 2>&1 || { apt-get update -qq && "${install[@]}"; }
}

# debian_tool COMMAND [PACKAGE]
debian_tool() { has "$1" || exclusively apt apt_install "${2:-$1}"; }

# unpack_debian_tool NAME: takes a server from its package, whose installation would start a system service.
unpack_debian_tool() (
  mkdir -p "$tools/debian-$1" && cd "$tools/debian-$1" && rm -f ./*.deb &&
    { apt-get download -qq "$1" 2>/dev/null || { apt-get update -qq && apt-get download -qq "$1"; }; } &&
    dpkg-deb -x ./*.deb . && ln -sf "$PWD/usr/bin/$1" "$tools/bin/"
)

# conda_install NAME PACKAGE...: installs conda-forge packages in `$tools/conda-NAME`.
conda_install() {
  local prefix=$tools/conda-$1
  [ "$(cat "$prefix/installed" 2>/dev/null)" != "$*" ] || return 0
  has micromamba || { echo "install micromamba, which provides ${*:2}" >&2; return 1; }
  rm -rf "$prefix" && micromamba create -y -q -p "$prefix" -c conda-forge "${@:2}" && echo "$*" >"$prefix/installed"
}

# conda_tool COMMAND [PACKAGE]
conda_tool() {
  has "$1" && return
  exclusively conda conda_install "$1" "${2:-$1}" && ln -sf "$tools/conda-$1/bin/$1" "$tools/bin/"
}

# cargo_tool NAME VERSION [OPTION...]: builds the tool from crates.io.
cargo_tool() { has "$1" || cargo install "$1" --version "$2" --debug --locked --root "$tools" "${@:3}"; }

# need TOOL...
need() {
  local tool
  for tool; do
    case $tool in
      actionlint) conda_tool actionlint || GOBIN=$tools/bin go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.7 ;;
      arm64)
        debian_tool qemu-aarch64 qemu-user && debian_tool aarch64-linux-gnu-objcopy binutils-aarch64-linux-gnu &&
          { [ -e /usr/aarch64-linux-gnu/lib/libc.so.6 ] || exclusively apt apt_install libc6-arm64-cross; }
        ;;
      cargo-about) cargo_tool cargo-about 0.9.3 --features cli ;;
      cargo-deny) conda_tool cargo-deny || cargo_tool cargo-deny 0.20.2 ;;
      cargo-fuzz) cargo_tool cargo-fuzz 0.13.2 ;;
      clippy) cargo clippy --version >/dev/null 2>&1 || rustup component add clippy ;;
      crane) conda_tool crane crane=0.21 ;;
      dig) debian_tool dig bind9-dnsutils ;;
      # The package `go` enables cgo, and then needs the C compiler of conda-forge.
      go) conda_tool go go-nocgo ;;
      ip) debian_tool ip iproute2 ;;
      java) debian_tool javac default-jdk-headless && debian_tool mvn maven ;;
      mkfs.ext4) debian_tool mkfs.ext4 e2fsprogs ;;
      node) has node || { exclusively conda conda_install node nodejs=20 && PATH=$PATH:$tools/conda-node/bin; } ;;
      python) python3 -c 'import ensurepip, pip' 2>/dev/null || exclusively apt apt_install python3-venv python3-pip ;;
      registry) has docker-registry || exclusively apt unpack_debian_tool docker-registry ;;
      rustfmt) cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt ;;
      script) debian_tool script bsdutils ;;
      time) debian_tool /usr/bin/time time ;;
      weed) conda_tool weed seaweedfs ;;
      zig) conda_tool zig zig=0.13 ;;
      *) debian_tool "$tool" ;;
    esac || { echo "cannot install $tool" >&2; return 1; }
  done
}

# Sets QUORATE_BINARY to the debug binary, unless it is set.
need_binary() {
  [ -n "${QUORATE_BINARY:-}" ] || cargo build --locked || return
  export QUORATE_BINARY=${QUORATE_BINARY:-$CARGO_TARGET_DIR/debug/quorate}
}
