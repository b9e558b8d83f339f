# Lets the packaging scripts handle an x86-64 or ARM64 binary on a host of either architecture.
# shellcheck shell=bash disable=SC2034 # the callers use the variables

# select_architecture BINARY: sets these variables. The last three are empty for a native binary.
#
#   machine        the architecture's name in Linux and Rust
#   architecture   its name in Debian and Docker
#   binutils       the prefix of objcopy and the related tools
#   sysroot        the directory with its C library
#   emulator       the command prefix that runs the binary, as an array
select_architecture() {
  local header
  header=$(LC_ALL=C readelf --file-header "$1") || return
  case $header in
    *X86-64*) machine=x86_64 architecture=amd64 ;;
    *AArch64*) machine=aarch64 architecture=arm64 ;;
    *) machine=$(uname -m) architecture=$(dpkg --print-architecture 2>/dev/null || uname -m) ;;
  esac
  binutils='' sysroot='' emulator=()
  [ "$machine" != "$(uname -m)" ] || return 0
  binutils=$machine-linux-gnu- sysroot=/usr/$machine-linux-gnu
  emulator=("qemu-$machine" -L "$sysroot" -E LD_LIBRARY_PATH=/lib)
  hash "qemu-$machine" "${binutils}objcopy" 2>/dev/null && [ -e "$sysroot/lib/libc.so.6" ] && return
  echo "${0##*/}: $1 is for $machine; install qemu-user, binutils-${machine/_/-}-linux-gnu and libc6-$architecture-cross" >&2
  return 1
}

# write_launcher FILE BINARY SYSROOT: writes a script that runs the binary, whose architecture must be
# selected, with the glibc 2.28 in SYSROOT/lib64.
write_launcher() {
  local command=("${emulator[@]}" "$3/lib64/ld-2.28.so" --library-path "$3/lib64" "$2")
  printf '#!/bin/bash\nLD_BIND_NOW=1 exec %s "$@"\n' "${command[*]@Q}" >"$1" && chmod +x "$1"
}
