# Tests a change of a format, or of the peer protocol, with the servers from before the previous release.
name: formats

on:
  pull_request:
    paths:
      - docs/internals/*format*.md
      - store/apply/src/rows*
      - store/archive/src/**
      - store/mvcc/src/format*
      - store/mvcc/src/format/**
      - store/proto/proto/mainstay/**
      - store/raft/src/**
      - store/wal/src/**
  workflow_dispatch:

permissions: {}

jobs:
  older-releases:
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --only older-releases,older-operator --no-skip
      parts: "[1, 2]"
