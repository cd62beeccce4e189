# Gets packages from conda-forge, with micromamba or without it.

conda_forge=${ZAB_LAB_CONDA_FORGE:-https://conda.anaconda.org/conda-forge}

install_from_conda() { # PREFIX PACKAGE...
  micromamba create --yes --no-deps --prefix "$1" --override-channels --channel conda-forge "${@:2}"
}

# Unpacks the packages of conda-packages.txt. On failure, the last line of its output is the reason.
download_from_conda() { # PREFIX
  local prefix=$1 platform packages program hash path
  platform=linux-$(uname -m | sed 's/^x86_//')
  packages=$(grep " $platform/" "$lab_dir/conda-packages.txt") || { echo "no packages are pinned for $platform" && return 1; }
  for program in "${download_programs[@]}"; do
    command -v "$program" > /dev/null || { echo "'$program' is not on the PATH" && return 1; }
  done
  mkdir -p "$prefix"
  while read -r hash path; do
    curl --fail --silent --show-error --location --connect-timeout 20 --speed-time 60 --speed-limit 1000 --retry 2 \
      --output "$prefix/package" "$conda_forge/$path" || return 1
    [[ $(sha256sum < "$prefix/package") == "$hash "* ]] ||
      { echo "$conda_forge/$path does not have the pinned SHA-256 $hash" && return 1; }
    case $path in
      *.conda) unzip -p "$prefix/package" 'pkg-*.tar.zst' | zstd --decompress ;;
      *) bzip2 --decompress < "$prefix/package" ;;
    esac | tar --extract --ignore-zeros --no-same-owner --directory "$prefix" bin || return 1
  done <<< "$packages"
}
