#!/usr/bin/env bash
# Fills ${KLAMM_CACHE:-~/.cache/klamm}/connect with what the tests of Kafka Connect need, and prints that directory.
# A part is built again only if its inputs have changed. Without arguments, all parts are built.
#
#   kafka     kafka/libs, the worker's jars
#   plugins   plugins/NAME, the plugins of examples/pipelines
#   venv      venv, the Python environment of count.py
#   images    worker.tar and plugins.tar, for `e2e/kube/testbed load`; needs jq, Debian's JDK and busybox-static
set -euo pipefail
shopt -s inherit_errexit
umask 022
here=$(cd "$(dirname "$0")" && pwd)
example=$here/../../examples/pipelines
cache=${KLAMM_CACHE:-$HOME/.cache/klamm}/connect
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}

WORKER_IMAGE=klamm-test/connect:4.3.1
MODULES=java.se,jdk.crypto.ec,jdk.httpserver,jdk.management,jdk.naming.dns,jdk.net,jdk.security.auth,jdk.unsupported,jdk.zipfs

die() {
  echo "prepare.sh: $1" >&2
  exit 1
}

# Runs `build_PART`, unless it has succeeded with the same contents of the input files and directories.
provide() { # part input…
  local stamp=$cache/$1.inputs digest
  digest=$(find "$here/prepare.sh" "${@:2}" -type f -print0 | LC_ALL=C sort -z | xargs -0 cat | sha256sum)
  [ "$(cat "$stamp" 2>/dev/null)" != "$digest" ] || return 0
  rm -f "$stamp"
  "build_$1" >&2
  echo "$digest" >"$stamp"
}

# Replaces a directory of the cache with that in $STATE. If they are equal, running workers keep their files.
publish() { # name
  ! diff -rq "$STATE/$1" "$cache/$1" &>/dev/null || return 0
  rm -rf "${cache:?}/$1"
  mv "$STATE/$1" "$cache/$1"
}

build_kafka() {
  mvn -q -B -f "$here/pom.xml" org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies \
    -DincludeScope=runtime -DoutputDirectory="$STATE/kafka/libs"
  publish kafka
}

build_plugins() {
  mvn -q -B -f "$example/pom.xml" -Dplugins="$STATE/plugins"
  publish plugins
}

build_venv() {
  python3 -m venv --clear "$cache/venv"
  "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --no-deps --requirement "$here/requirements.txt"
}

build_images() {
  # shellcheck source=/dev/null
  . "$here/../kube/lib/images.sh"
  [ -x /bin/busybox ] || die "install Debian's package busybox-static"
  worker_image
  plugin_images
}

# Creates the directory `root` with a shell and a few commands in /bin.
base_root() { # root
  local applet
  mkdir -p "$1/bin" "$1/tmp"
  chmod 1777 "$1/tmp"
  cp /bin/busybox "$1/bin/busybox"
  for applet in cat cp kill ls sh wget; do ln -s busybox "$1/bin/$applet"; done
}

worker_image() {
  local root=$STATE/worker library
  base_root "$root"
  jlink --add-modules "$MODULES" --no-header-files --no-man-pages --output "$root/opt/java"
  # The shared archive of classes shortens the start.
  "$root/opt/java/bin/java" -Xshare:dump >/dev/null
  ln -s /opt/java/bin/java "$root/bin/java"
  # The native libraries in the jars of the compression codecs also need libdl, libpthread and librt.
  for library in $(ldd "$root/opt/java/bin/java" "$root"/opt/java/lib/{server/libjvm,libzip,libnet,libnio}.so |
    grep -oP '\s\K/(usr/)?lib\S+' | sort -u); do
    cp --dereference --parents "$library" "$root"
    [[ $library != */libc.so.6 ]] || cp --parents "${library%/*}"/lib{dl.so.2,pthread.so.0,rt.so.1} "$root"
  done
  mkdir -p "$root/opt/kafka"
  cp -R "$cache/kafka/libs" "$root/opt/kafka"
  # The kubelet looks for a short name under this prefix.
  images_archive "docker.io/$WORKER_IMAGE" '["java"]' "$root" "$STATE/worker.tar"
  mv "$STATE/worker.tar" "$cache"
}

# Writes an archive with an image for each plugin, by merging their archives.
plugin_images() {
  local layout=$STATE/merged plugin name
  mkdir "$layout"
  for plugin in "$cache"/plugins/*; do
    name=${plugin##*/}
    base_root "$STATE/root"
    cp -R "$plugin" "$STATE/root/plugins"
    images_archive "docker.io/klamm-test/plugin-$name:1" '["sh"]' "$STATE/root" "$STATE/plugin.tar"
    tar --extract --file "$STATE/plugin.tar" --directory "$layout"
    mv "$layout/index.json" "$STATE/$name.json"
    rm -r "$STATE/root" "$STATE/plugin.tar"
  done
  jq --slurp '.[0] + {manifests: map(.manifests[])}' "$STATE"/*.json >"$layout/index.json"
  images_tar "$layout" oci-layout index.json blobs >"$STATE/plugins.tar"
  mv "$STATE/plugins.tar" "$cache"
}

part() {
  case $1 in
  kafka) provide kafka "$here/pom.xml" ;;
  plugins) provide plugins "$example/pom.xml" "$example/poms" ;;
  venv) provide venv "$here/requirements.txt" ;;
  images)
    part kafka
    part plugins
    provide images "$cache/kafka.inputs" "$cache/plugins.inputs" "$here/../kube/lib/images.sh"
    ;;
  *) die "usage: prepare.sh [kafka|plugins|venv|images]..." ;;
  esac
}

mkdir -p "$cache"
cache=$(realpath "$cache")
# Tests run this concurrently.
exec 9>"$cache/lock"
flock 9
# images.sh also keeps its temporary files in $STATE.
STATE=$(mktemp -d "$cache/scratch.XXXXXX")
trap 'rm -rf "$STATE"' EXIT
[ $# -gt 0 ] || set -- kafka plugins venv images
for name; do part "$name"; done
echo "$cache"
