# Runs every suite in its long form, and looks for advisories about our dependencies.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  all:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --all --no-skip
      # A test in tests/xtask/src/test/part.rs fails if the time limits of a part do not fit into a job.
      parts: "[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21, 22]"

  advisories:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --only advisories
