#!/usr/bin/env bash
# Fills ${KLAMM_CACHE:-~/.cache/klamm}/connect with what the tests of Kafka Connect need, and prints that directory.
# A part is built again only if its inputs have changed. Without arguments, all parts are built.
#
#   kafka       kafka/libs, the worker's jars
#   kafka-3.9   kafka-3.9/libs, those of the oldest supported version
#   plugins     plugins/NAME, the plugins of examples/pipelines
#   venv        venv, the Python environment of count.py
#   images      worker.tar and plugins.tar, for `e2e/kube/testbed load`; needs jq, a JDK and busybox-static
#   postgres    postgres.tar, a stand-in for the image of the example's database; also needs Debian's postgresql
set -euo pipefail
shopt -s inherit_errexit
umask 022
here=$(cd "$(dirname "$0")" && pwd)
example=$here/../../examples/pipelines
cache=${KLAMM_CACHE:-$HOME/.cache/klamm}/connect
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}

# shellcheck source=/dev/null
. "$here/../kube/lib/images.sh"

# The kubelet looks for a short name under docker.io.
WORKER_IMAGES=(docker.io/klamm-test/connect:4.4.0 docker.io/apache/kafka:4.4.0)
MODULES=java.se,jdk.httpserver,jdk.management,jdk.naming.dns,jdk.net,jdk.security.auth,jdk.unsupported,jdk.zipfs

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

download_libs() { # part pom
  mvn -q -B -f "$here/$2" org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies \
    -DincludeScope=runtime -DoutputDirectory="$STATE/$1/libs"
  publish "$1"
}

build_kafka() { download_libs kafka pom.xml; }

build_kafka-3.9() { download_libs kafka-3.9 pom-3.9.xml; }

build_plugins() {
  mvn -q -B -f "$example/pom.xml" -Dplugins="$STATE/plugins"
  publish plugins
}

build_venv() {
  python3 -m venv --clear "$cache/venv"
  "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --no-deps --requirement "$here/requirements.txt"
}

build_images() {
  worker_image
  plugin_images
}

# Creates the directory `root` with a shell and a few commands in /bin.
base_root() { # root
  local applet
  [ -x /bin/busybox ] || die "install Debian's package busybox-static"
  mkdir -p "$1/bin" "$1/tmp"
  chmod 1777 "$1/tmp"
  cp /bin/busybox "$1/bin/busybox"
  for applet in cat cp kill ls sh wget; do ln -s busybox "$1/bin/$applet"; done
}

# Copies the system libraries that these programs and libraries link.
copy_libraries() { # root file…
  local libraries library system
  libraries=$(ldd "${@:2}" | grep -oP '\s\K/\S+' | sort -u)
  system=$(dirname "$(grep '/libc\.so\.6$' <<<"$libraries")")
  # The native libraries in the jars of the compression codecs also need libdl, libpthread and librt.
  cp --parents "$system"/lib{dl.so.2,pthread.so.0,rt.so.1} "$1"
  for library in $libraries; do
    case $library in
    "$1"/*) ;;
    /lib* | /usr/lib*) cp --dereference --parents "$library" "$1" ;;
    # The image has no ld.so.cache, through which the loader would find other directories.
    *) cp --dereference "$library" "$1$system" ;;
    esac
  done
}

add_user() { # root name id home
  mkdir -p "$1/etc" "$1$4"
  printf '%s\n' root:x:0:0::/root:/bin/sh "$2:x:$3:$3::$4:/bin/bash" >"$1/etc/passwd"
  printf '%s\n' root:x:0: "$2:x:$3:" >"$1/etc/group"
}

# Prints a layer in which these directories belong to the user `id`, and everything else to root.
owned_layer() { # root id directory…
  local owned=("${@:3}")
  images_tar "$1" "${owned[@]/#/--exclude=}" . >"$STATE/layer.tar"
  tar --append --file "$STATE/layer.tar" --directory "$1" --sort=name --mtime=@0 --owner="$2" --group="$2" \
    --numeric-owner "${owned[@]}"
  cat "$STATE/layer.tar"
}

# Stores standard input in the next archive, and prints its descriptor.
add_blob() { # media-type
  mkdir -p "$STATE/layout/blobs/sha256"
  cat >"$STATE/layout/blob"
  echo "{$(images_blob "$STATE/layout" "vnd.oci.image.$1")}"
}

# Adds an image to the next archive. Its only layer is standard input.
add_image() { # config-as-JSON name…
  local layer config
  layer=$(add_blob layer.v1.tar)
  config=$(jq --argjson config "$1" --arg architecture "$(dpkg --print-architecture)" \
    '{$architecture, os: "linux", $config, rootfs: {type: "layers", diff_ids: [.digest]}}' <<<"$layer" |
    add_blob config.v1+json)
  jq --argjson config "$config" \
    '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", $config, layers: [.]}' <<<"$layer" |
    add_blob manifest.v1+json |
    jq '. + {annotations: {"io.containerd.image.name": $ARGS.positional[]}}' --args "${@:2}" >>"$STATE/layout/manifests"
}

# Writes the images that were added to an OCI archive in the cache.
write_archive() { # name
  local layout=$STATE/layout
  jq --slurp '{schemaVersion: 2, manifests: .}' "$layout/manifests" >"$layout/index.json"
  echo '{"imageLayoutVersion": "1.0.0"}' >"$layout/oci-layout"
  images_tar "$layout" oci-layout index.json blobs >"$STATE/$1"
  mv "$STATE/$1" "$cache"
  rm -r "$layout"
}

# The user and the paths are those of Apache's image.
worker_image() {
  local root=$STATE/worker java=$STATE/worker/opt/java/openjdk
  local config='{"User": "appuser", "Env": ["PATH=/opt/java/openjdk/bin:/usr/bin:/bin", "JAVA_HOME=/opt/java/openjdk"]}'
  base_root "$root"
  add_user "$root" appuser 1000 /home/appuser
  cp /bin/bash "$root/bin"
  jlink --add-modules "$MODULES" --no-header-files --no-man-pages --output "$java"
  # The shared archive of classes shortens the start.
  "$java/bin/java" -Xshare:dump >/dev/null
  copy_libraries "$root" /bin/bash "$java/bin/java" "$java"/lib/{server/libjvm,libzip,libnet,libnio}.so
  cp -R "$cache/kafka" "$root/opt/kafka"
  owned_layer "$root" 1000 ./opt/kafka ./home/appuser | add_image "$config" "${WORKER_IMAGES[@]}"
  write_archive worker.tar
}

# Each image is what the example's Containerfile builds, and also has the name that its manifest uses.
plugin_images() {
  local root=$STATE/plugin plugin
  for plugin in "$cache"/plugins/*; do
    base_root "$root"
    cp -R "$plugin" "$root/plugins"
    images_tar "$root" . | add_image '{"User": "65532", "Env": ["PATH=/bin"], "Cmd": ["sh"]}' \
      {docker.io/klamm-test,registry.example.com}/"plugin-${plugin##*/}:1"
    rm -r "$root"
  done
  write_archive plugins.tar
}

# The user and the paths are those of PostgreSQL's public image. The version is the newest that is installed.
build_postgres() {
  local root=$STATE/postgres servers=(/usr/lib/postgresql/*/bin/initdb) home files config
  [ -x "${servers[-1]}" ] || die "install Debian's package postgresql"
  home=${servers[-1]%/bin/initdb}
  files=(/bin/bash "$home"/bin/{initdb,pg_isready,postgres,psql} "$home"/lib/{dict_snowball,pgoutput,plpgsql}.so)
  base_root "$root"
  add_user "$root" postgres 999 /var/lib/postgresql
  mkdir -p "$root/var/run/postgresql"
  cp -R --parents "${files[@]}" "/usr/share/postgresql/${home##*/}" /usr/share/zoneinfo /usr/bin/locale "$root"
  copy_libraries "$root" "${files[@]}"
  install "$here/postgres-entrypoint.sh" "$root/bin/entrypoint"
  config=$(jq --null-input --arg path "PATH=/usr/bin:/bin:$home/bin" \
    '{Entrypoint: ["entrypoint"], Cmd: ["postgres"], Env: [$path], StopSignal: "SIGINT"}')
  owned_layer "$root" 999 ./var/lib/postgresql ./var/run/postgresql |
    add_image "$config" "$(sed -n 's/^ *image: //p' "$example/kubernetes/database.yaml")"
  write_archive postgres.tar
}

part() {
  case $1 in
  kafka) provide kafka "$here/pom.xml" ;;
  kafka-3.9) provide kafka-3.9 "$here/pom-3.9.xml" ;;
  plugins) provide plugins "$example/pom.xml" "$example/poms" ;;
  venv) provide venv "$here/requirements.txt" ;;
  images)
    part kafka
    part plugins
    provide images "$cache/kafka.inputs" "$cache/plugins.inputs" "$here/../kube/lib/images.sh"
    ;;
  postgres)
    provide postgres "$here/postgres-entrypoint.sh" "$example/kubernetes/database.yaml" "$here/../kube/lib/images.sh"
    ;;
  *) die "usage: prepare.sh [kafka|kafka-3.9|plugins|venv|images|postgres]..." ;;
  esac
}

mkdir -p "$cache"
cache=$(realpath "$cache")
# Tests run this concurrently.
exec 9>"$cache/lock"
flock 9
STATE=$(mktemp -d "$cache/scratch.XXXXXX")
trap 'rm -rf "$STATE"' EXIT
[ $# -gt 0 ] || set -- kafka kafka-3.9 plugins venv images postgres
for name; do part "$name"; done
echo "$cache"
