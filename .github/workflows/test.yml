# The jobs that the other workflows share. The first one fills the cache if necessary; then the parts run side by side.
name: test

on:
  workflow_call:
    inputs:
      command:
        description: A form of `cargo xtask test`
        type: string
        required: true
      parts:
        description: The numbers of the parts, from 1, as a JSON list
        type: string
        default: "[1]"

permissions: {}

env:
  MAINSTAY_CACHE: /mnt/mainstay
  CARGO_TARGET_DIR: /mnt/mainstay/target
  CARGO_INCREMENTAL: "0"
  CARGO_PROFILE_DEV_DEBUG: "false"

jobs:
  cache:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # The tests of upgrades build earlier releases.
          fetch-depth: 0
      - id: prepare
        uses: ./.github/actions/prepare
      - if: steps.prepare.outputs.cache-hit != 'true'
        name: Build RocksDB, the dependencies, the peers and the previous release
        run: |
          cargo xtask test --only programs,build-tools,old-servers,etcd,api-server,node-peers,s3,linters
          # Each job compiles our own crates again, because the files of a checkout are new.
          find "$CARGO_TARGET_DIR" -mindepth 1 \( -name '*mainstay*' -o -name '*programs' -o -name examples \) -prune -exec rm -r {} +
          find "$CARGO_TARGET_DIR"/*/debug/deps -type f -executable -delete
          rm -r "$MAINSTAY_CACHE/test"
      - if: steps.prepare.outputs.cache-hit != 'true'
        uses: actions/cache/save@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
        with:
          path: ${{ env.MAINSTAY_CACHE }}
          key: ${{ steps.prepare.outputs.cache-key }}

  part:
    needs: cache
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(inputs.parts) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      # As root, because the tests mount disks and start a Kubernetes node.
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }} --part ${{ matrix.part }}/${{ strategy.job-total }}
        run: |
          git config --global --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" sh -c "$COMMAND"
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: logs-${{ matrix.part }}-of-${{ strategy.job-total }}
          path: ${{ env.MAINSTAY_CACHE }}/test
          overwrite: true
