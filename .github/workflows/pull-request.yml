# Runs the tests that every change must pass.
name: pull request

on:
  pull_request:
  push:
    branches: [main]

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --full --no-skip
      parts: "[1, 2, 3, 4, 5, 6]"
