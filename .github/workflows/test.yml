# The job that the other workflows share. It runs as root, because the tests mount disks and start a Kubernetes node.
name: test

on:
  workflow_call:
    inputs:
      command:
        description: A form of `cargo xtask test`
        type: string
        required: true

permissions: {}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    permissions:
      contents: read
    env:
      MAINSTAY_CACHE: /mnt/mainstay
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          # The tests of upgrades build earlier releases.
          fetch-depth: 0
      - name: ${{ inputs.command }}
        env:
          COMMAND: ${{ inputs.command }}
        run: |
          git config --global --add safe.directory "$PWD"
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "CARGO_TARGET_DIR=$MAINSTAY_CACHE/target" sh -c "$COMMAND"
      - if: failure()
        uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: logs
          path: ${{ env.MAINSTAY_CACHE }}/test
          overwrite: true
