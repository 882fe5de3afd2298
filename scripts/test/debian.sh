# Gets the Debian packages that tests need. An entry is PACKAGE or PACKAGE:PROOF, where PROOF is the program or the file
# (a pattern) that shows the package is present. Without it, the proof is a program with the package's name.

present() { command -v "${1#*:}" >/dev/null || compgen -G "${1#*:}" >/dev/null; }

as_root() { if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi; }

# install_packages ENTRY… installs those that are missing.
install_packages() {
  local entry missing=()
  for entry; do present "$entry" || missing+=("${entry%%:*}"); done
  [ ${#missing[@]} -gt 0 ] || return 0
  echo "The tests need Debian packages that are not here: ${missing[*]}. Installing them."
  as_root apt-get update -qq
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# unpack_packages ENTRY… unpacks those that are missing into .cache, and puts their programs on the PATH.
# It is for servers: installing one would start a service that listens on the network, now and at every boot.
unpack_packages() {
  local entry dir=$PWD/.cache/debian
  PATH=$PATH:/usr/sbin:$dir/usr/bin:$dir/usr/sbin
  for entry; do
    ! present "$entry" || continue
    echo "The tests need ${entry#*:}. Unpacking Debian's package in $dir."
    mkdir -p "$dir"
    (
      cd "$dir"
      rm -f ./*.deb
      apt-get download -qq "${entry%%:*}" || { as_root apt-get update -qq; apt-get download -qq "${entry%%:*}"; }
      dpkg-deb --extract ./*.deb .
      rm ./*.deb
    )
  done
}
