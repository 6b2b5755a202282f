# Publishes a release when a tag such as v0.5.0 is pushed: images for amd64 and arm64 (server, operator, and the server
# for kubeadm), the charts, archives of the programs, their software bills of materials (SBOMs), checksums, signatures
# and provenance.
#
# The owner of the repository must set the following in Settings > Secrets and variables > Actions:
#   the variable REGISTRY, such as registry.example.com/team
#   the secrets REGISTRY_USER and REGISTRY_PASSWORD
#
# The steps use `cargo xtask dist`. docs/internals/releasing.md explains them, and how to run them by hand.
name: release

on:
  push:
    tags: ["v*"]

permissions: {}

env:
  REGISTRY: ${{ vars.REGISTRY }}

jobs:
  settings:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - name: Fail before the long build if no registry is set
        run: |
          if [ -z "$REGISTRY" ]; then
            echo "::error::set the variable REGISTRY in the settings of this repository"
            exit 1
          fi

  test:
    needs: settings
    uses: ./.github/workflows/test.yml
    permissions:
      contents: read
    with:
      command: cargo xtask test --full --no-skip
      parts: "[1, 2, 3, 4, 5, 6]"

  build:
    needs: settings
    strategy:
      matrix:
        include:
          - architecture: amd64
            runner: ubuntu-24.04
          - architecture: arm64
            runner: ubuntu-24.04-arm
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - name: Install the build dependencies of RocksDB, and of the load for profile-guided optimisation
        run: sudo apt-get update && sudo apt-get install --yes libclang-dev g++ make protobuf-compiler
      - run: cargo xtask dist build ${{ matrix.architecture }}
      - name: Check that each program starts on this architecture
        run: |
          for program in mainstay mainstay-operator kubectl-mainstay; do
            "dist/${{ matrix.architecture }}/$program" --version
          done
      - uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
        with:
          name: ${{ matrix.architecture }}
          path: dist/${{ matrix.architecture }}
          if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      # Needed to create the GitHub release.
      contents: write
      # Needed for signatures and provenance.
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
      - uses: actions/download-artifact@d3f86a106a0bac45b974a628896c90dbdf5c8093 # v4.3.0
        with:
          path: dist
      - name: Pack images, archives, charts and checksums
        run: cargo xtask dist pack "$GITHUB_REF_NAME"
      - name: Log in to the registry
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: printf %s "$REGISTRY_PASSWORD" | docker login "${REGISTRY%%/*}" --username "$REGISTRY_USER" --password-stdin
      - run: cargo xtask dist push "$REGISTRY"
      - uses: sigstore/cosign-installer@faadad0cce49287aee09b3a48701e75088a2c6ad # v4.0.0
      - name: Sign the images, the charts and the checksums with the identity of this workflow
        working-directory: dist/release
        run: |
          while read -r digest name; do cosign sign --yes "$name@sha256:$digest"; done < DIGESTS
          cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: dist/release/DIGESTS
      - uses: actions/attest-build-provenance@977bb373ede98d70efdf65b84cb5f73e068dcc2a # v3.0.0
        with:
          subject-checksums: dist/release/SHA256SUMS
      - name: Create the GitHub release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes dist/release/*
