# Functions that the scripts in this folder share. They expect the repository as working directory.

SBE_TOOL=uk.co.real-logic:sbe-tool:1.38.1
AGRONA=org.agrona:agrona:2.6.0
OLDEST_AERON=$(sed -n 's/^pub(crate) const AERON_VERSION: &str = "\(.*\)";$/\1/p' runtime/src/testing/peer/installation.rs)

# Installs Debian packages for the commands that are missing. Each argument is COMMAND:PACKAGE.
require_commands() {
    local pair missing=()
    for pair in "$@"; do
        command -v "${pair%:*}" > /dev/null || missing+=("${pair#*:}")
    done
    ((${#missing[@]})) || return 0
    apt-get update -qq
    apt-get install -y -qq "${missing[@]}"
} >&2

# Puts Debian 12 from this machine's mirror into the new folder $1. The other arguments go to mmdebstrap.
unpack_debian() {
    local mirror
    require_commands mmdebstrap:mmdebstrap unshare:util-linux
    apt-get update -qq
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    [[ -n $mirror ]] || { echo "This machine's apt configuration names no mirror of Debian."; return 1; }
    apt-config dump Acquire::http Acquire::https > "$1.proxy.conf"
    # The mounts of the installation end with their namespace.
    INITRD=No unshare --mount mmdebstrap --quiet --aptopt="$1.proxy.conf" "${@:2}" \
        --dpkgopt='path-exclude=/usr/share/doc/*' --dpkgopt='path-exclude=/usr/share/locale/*' \
        bookworm "$1" "$mirror"
} >&2

# Prints the path of GROUP:ARTIFACT:VERSION in the local Maven repository, and fetches it if needed.
maven_jar() {
    local group artifact version
    IFS=: read -r group artifact version <<< "$1"
    local jar=$HOME/.m2/repository/${group//.//}/$artifact/$version/$artifact-$version.jar
    [[ -f $jar ]] || MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1" mvn -q -B \
        org.apache.maven.plugins:maven-dependency-plugin:3.6.1:get \
        -Dartifact="$1" -Dtransitive=false >&2 || return
    echo "$jar"
}

# Prints the folder with Aeron's sources. They come with the crate that bench/c-driver pins.
aeron_sources() {
    local manifest
    manifest=$(cargo metadata --quiet --locked --format-version 1 \
        --manifest-path bench/c-driver/Cargo.toml --filter-platform "$(rustc --print host-tuple)" |
        grep -o '[^"]*/rusteron-client-[^/"]*/Cargo.toml') || return
    echo "$(dirname "$manifest")/aeron"
}

# Generates SBE codecs. The arguments are system properties (-D…) and schemas.
sbe_tool() {
    local argument tool agrona properties=() schemas=()
    for argument in "$@"; do
        if [[ $argument == -D* ]]; then properties+=("$argument"); else schemas+=("$argument"); fi
    done
    tool=$(maven_jar "$SBE_TOOL") && agrona=$(maven_jar "$AGRONA") || return
    java -XX:TieredStopAtLevel=1 --add-opens java.base/jdk.internal.misc=ALL-UNNAMED \
        "${properties[@]}" -cp "$tool:$agrona" uk.co.real_logic.sbe.SbeTool "${schemas[@]}"
}

# Exports the variables with which drivers of the binary $1 require encryption, unless
# TARANIS_ENCRYPTION names another mode. Their key is created in the folder $2. With `off` they get
# none, because a driver warns of an unused key, and any warning fails Aeron's system tests.
export_encryption() {
    export TARANIS_ENCRYPTION=${TARANIS_ENCRYPTION:-require}
    unset TARANIS_ENCRYPTION_KEY TARANIS_ENCRYPTION_TRUSTED
    [[ $TARANIS_ENCRYPTION != off ]] || return 0
    "$1" keys new --out "$2/key" --name driver > "$2/trusted"
    export TARANIS_ENCRYPTION_KEY=$2/key TARANIS_ENCRYPTION_TRUSTED=$2/trusted
}

# Prints the folder with the sources of commit $1 or of the latest release, and unpacks them if needed.
released_sources() {
    local commit=${1:-${TARANIS_RELEASED:-8ae8805c}}
    local folder=$PWD/target/released/$commit
    if [[ ! -d $folder ]]; then
        git cat-file -e "$commit^{commit}" ||
            { echo "This clone lacks the released commit $commit: run git fetch --unshallow." >&2; return 1; }
        local unpacked
        mkdir -p target/released && unpacked=$(mktemp -d -p target/released) || return
        git archive "$commit" | tar -x -C "$unpacked" && mv -T "$unpacked" "$folder" || return
    fi
    echo "$folder"
}
