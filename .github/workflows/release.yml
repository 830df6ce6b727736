# A tag such as v0.1.0 publishes the image and drafts a GitHub release. A manual run builds and checks the same files,
# but publishes nothing. CONTRIBUTING.md has the whole procedure.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  crates:
    runs-on: ubuntu-latest
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check the tag against Cargo.toml and CHANGELOG.md
        if: github.event_name == 'push'
        run: .ci/release-notes "$GITHUB_REF_NAME"
      - run: cargo publish --dry-run --locked --workspace

  # Built on Debian 12, so that the programs need no newer C library than it has.
  programs:
    runs-on: ubuntu-latest
    container: rust:1.100-bookworm
    timeout-minutes: 60
    env:
      DEBFULLNAME: ${{ vars.DEBFULLNAME }}
      DEBEMAIL: ${{ vars.DEBEMAIL }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: core/packaging/build deb archive
      - name: Install the package and start a server
        run: |
          apt-get update -q
          apt-get install -y -q --no-install-recommends ./target/release/menagerie_*.deb
          menagerie server &
          menagerie health --wait 60
          menagerie-run lock /release -- true
          kill $!
      - uses: actions/upload-artifact@v4
        with:
          name: programs
          path: |
            target/release/menagerie_*.deb
            target/release/menagerie-*.tar.gz
          if-no-files-found: error

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: core/packaging/build image
      - name: Start the image
        run: |
          docker run --detach --name menagerie menagerie:latest
          docker exec menagerie menagerie health --wait 60
          docker save --output image.tar menagerie:latest
      - uses: actions/upload-artifact@v4
        with:
          name: image
          path: image.tar
          if-no-files-found: error

  publish:
    if: github.event_name == 'push'
    needs: [ci, crates, programs, image]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          path: artifacts
      - name: Push the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}
          docker load --input artifacts/image/image.tar
          docker tag menagerie:latest "$image"
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          docker push "$image"
      - name: Draft the release
        run: |
          .ci/release-notes "$GITHUB_REF_NAME" >notes.md
          (cd artifacts/programs && sha256sum menagerie* >SHA256SUMS)
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes.md artifacts/programs/*
