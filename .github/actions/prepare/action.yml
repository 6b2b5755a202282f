name: prepare
description: Installs the tools of the builds and those that have no package of Debian's name, and restores the cache

outputs:
  cache-hit:
    description: Whether the cache was found
    value: ${{ steps.cache.outputs.cache-hit }}
  cache-key:
    description: The key under which to save it
    value: ${{ steps.cache.outputs.cache-primary-key }}

runs:
  using: composite
  steps:
    - shell: bash
      run: |
        sudo install --directory --owner "$USER" "$MAINSTAY_CACHE"
        sudo apt-get update
        sudo apt-get install --yes libclang-dev protobuf-compiler "linux-tools-$(uname -r)"
        "$CONDA/bin/conda" create --yes --prefix "$RUNNER_TEMP/micromamba" --override-channels --channel conda-forge micromamba
        sudo ln --symbolic "$RUNNER_TEMP/micromamba/bin/micromamba" /usr/local/bin/
    - id: cache
      uses: actions/cache/restore@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      with:
        path: ${{ env.MAINSTAY_CACHE }}
        restore-keys: test-${{ hashFiles('rust-toolchain.toml') }}-
        key: test-${{ hashFiles('rust-toolchain.toml') }}-${{ hashFiles('Cargo.*', '.cargo/config.toml', 'store/member/rocksdb/build.rs', 'tests/peers/*/*', 'tests/xtask/src/builds.rs', 'tests/xtask/src/conda.rs', 'tests/xtask/src/release.rs') }}
