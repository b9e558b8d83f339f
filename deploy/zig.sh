# Uses zig as the C toolchain, for deploy/build-binary.sh and .ci/cross-check. Tested with zig 0.13.
# shellcheck shell=bash

command -v zig >/dev/null || { echo "${0##*/}: zig not found; install zig 0.13 and add it to PATH" >&2; exit 1; }
zig_directory=$(realpath -m "${CARGO_TARGET_DIR:-target}/zig")
mkdir -p "$zig_directory"
export ZIG_GLOBAL_CACHE_DIR=$zig_directory ZIG_LOCAL_CACHE_DIR=$zig_directory

# zig_wrapper NAME ARGUMENT...: writes a script that runs zig with these arguments, and prints its path.
# zig rejects Rust's target names and archives after -Wl, and would remove the symbols with --strip-debug.
# It also rejects the workaround for a Cortex-A53 erratum, which Rust 1.98 and later request on ARM64.
zig_wrapper() {
  local path=$zig_directory/$1
  cat >"$path" <<EOF
#!/bin/sh
for argument; do
  shift
  case \$argument in
    --target=* | -Wl,--strip-debug | -Wl,--fix-cortex-a53-843419) ;;
    -Wl,*.a) set -- "\$@" "\${argument#-Wl,}" ;;
    *) set -- "\$@" "\$argument" ;;
  esac
done
exec zig $2 "\$@" ${*:3}
EOF
  chmod +x "$path" && echo "$path"
}

# compile_with_zig RUST-TARGET ZIG-TARGET [FLAG...]: makes build scripts compile C code with zig.
compile_with_zig() {
  # By default, zig adds debug information, and a sanitizer to unoptimized code.
  export "CC_${1//-/_}=$(zig_wrapper "$1-cc" cc -target "$2" -g0 -fno-sanitize=undefined "${@:3}")"
  export "AR_${1//-/_}=$(zig_wrapper ar ar)"
}
