# Tests a change of a format, or of the peer protocol, with the operator's upgrades.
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
  operator-upgrade:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --only operator-upgrade --no-skip
      parts: "[1]"
