# Tests a change of a format, or of the peer protocol, with the servers from before the previous release.
name: formats

on:
  pull_request:
    paths:
      - docs/internals/formats.md
      # Most crates of the store encode something that another release reads.
      - store/**
      - "!store/client/**"
      - "!store/**/*.md"
  workflow_dispatch:

permissions: {}

jobs:
  older-releases:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --only older-releases,operator-upgrade --no-skip
      parts: "[1, 2]"
