# A tag vVERSION publishes a release. A manual run builds and tests the same files, and publishes nothing.
# packages/README.md lists the settings that the repository needs.
name: Release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release

defaults:
  run:
    shell: bash

env:
  RUST: "1.100"
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}
  REGISTRY: ${{ vars.IMAGE_REGISTRY }}

jobs:
  plan:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v7
      - id: names
        run: |
          echo "version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)" >>"$GITHUB_OUTPUT"
          echo "image=${REGISTRY:-localhost}/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - name: Refuse a release that could not be completed
        if: github.event_name == 'push'
        env:
          VERSION: ${{ steps.names.outputs.version }}
          HAS_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN != '' }}
        run: |
          fail() { echo "::error::$1"; exit 1; }
          [ "$GITHUB_REF_NAME" = "v$VERSION" ] || fail "the tag must be v$VERSION, as in Cargo.toml"
          grep -qxF "version: $VERSION" packages/helm/synod/Chart.yaml || fail "the chart's version must be $VERSION"
          [ -n "$REGISTRY" ] || fail "set the repository's variable IMAGE_REGISTRY"
          [ "$HAS_TOKEN" = true ] || fail "set the repository's secret CARGO_REGISTRY_TOKEN"
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: packages/publish-crates --check "$REPOSITORY_URL"

  ci:
    needs: plan
    uses: ./.github/workflows/ci.yml

  linux:
    needs: plan
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    env:
      VERSION: ${{ needs.plan.outputs.version }}
    steps:
      - uses: actions/checkout@v7
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the tools of the packages' tests
        run: |
          sudo apt-get update -qq
          sudo apt-get install -y -qq podman runc dnsmasq-base
          micromamba create -y -q -p "$RUNNER_TEMP/tools" -c conda-forge kubernetes-helm
      # The runner's own C library is newer than the one that the Debian package depends on.
      - name: Compile on Debian 12
        run: |
          docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/source" --workdir /source "rust:$RUST-bookworm" packages/compile
      - run: packages/tests/readme target/dist/programs/static
      - name: Pack and test
        run: |
          sudo env "PATH=$RUNNER_TEMP/tools/bin:$PATH" packages/release target/dist/programs
          mkdir files
          cp "target/release-$VERSION"/*.{tar.gz,deb} files
          cp "target/release-$VERSION"/*-images.tar "files/synod-$VERSION-$(uname -m)-images.tar"
      - uses: actions/upload-artifact@v7
        with:
          name: part-${{ matrix.runner }}
          path: files

  macos:
    needs: plan
    runs-on: macos-15
    # If it fails, the release has no archive for macOS.
    continue-on-error: true
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: cargo build --locked --profile dist --package synod-cli
      - name: Run the README's transcript with a terminal's limit of open files
        run: ulimit -Sn 256 && packages/tests/readme target/dist/synod
      - run: packages/archive target/dist/synod files
      - name: Try the install script
        run: |
          (cd files && shasum -a 256 synod* >SHA256SUMS)
          SYNOD_RELEASE_URL="file://$PWD/files" packages/install.sh
      - uses: actions/upload-artifact@v7
        with:
          name: part-macos
          path: files/*.tar.gz

  assemble:
    needs: [plan, linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      VERSION: ${{ needs.plan.outputs.version }}
      IMAGE: ${{ needs.plan.outputs.image }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          pattern: part-*
          merge-multiple: true
          path: files
      - uses: azure/setup-helm@v5
      - run: rustup toolchain install "$RUST" --profile minimal --target wasm32-unknown-unknown && rustup default "$RUST"
      - run: packages/set-repository "$REPOSITORY_URL" --image "$IMAGE"
      - run: packages/crates --allow-dirty
      - name: Build the course
        run: |
          tar -xzf "files/synod-$VERSION-x86_64-linux.tar.gz" -C target synod
          lab/play/site target/synod target/pages
          cp target/pages/play.html "files/synod-$VERSION-course.html"
      - name: Add the chart, the install script and the checksums
        run: |
          helm lint packages/helm/synod
          helm package packages/helm/synod --destination files
          cp packages/install.sh files
          cd files
          sha256sum install.sh synod* >SHA256SUMS
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: files

  publish:
    if: github.event_name == 'push'
    needs: [plan, ci, assemble]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
    env:
      VERSION: ${{ needs.plan.outputs.version }}
      IMAGE: ${{ needs.plan.outputs.image }}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: files
      - uses: azure/setup-helm@v5
      # This comes first, so that a repository which cannot attest pushes nothing.
      - uses: actions/attest-build-provenance@v4
        with:
          subject-path: files/*
      - name: Push the images and the chart
        env:
          TOKEN: ${{ github.token }}
        run: |
          podman login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$TOKEN"
          helm registry login --username "$GITHUB_ACTOR" --password-stdin "$REGISTRY" <<<"$TOKEN"
          packages/container/push "$IMAGE" "$VERSION" files/*-images.tar >images.txt
          helm push "files/synod-$VERSION.tgz" "oci://$IMAGE/charts"
      - uses: actions/attest-build-provenance@v4
        with:
          subject-checksums: images.txt
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          downloads=$REPOSITORY_URL/releases/download/v$VERSION
          cat >notes.md <<END
          [What has changed]($REPOSITORY_URL/blob/v$VERSION/CHANGELOG.md). To install it, use one of these:

              curl -fsSL $downloads/install.sh | sh
              cargo binstall synod-cli --git $REPOSITORY_URL --pkg-url '$downloads/synod-$VERSION-{ target-arch }-{ target-family }.tar.gz'
              docker pull $IMAGE:$VERSION
              helm install db oci://$IMAGE/charts/synod --version $VERSION
          END
          flags=(--verify-tag --title "Synod $VERSION" --notes-file notes.md)
          if [[ $VERSION = *-* ]]; then flags+=(--prerelease); fi
          gh release create "v$VERSION" "${flags[@]}" files/*

  # This comes last, because a published crate cannot be replaced.
  crates:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUST" --profile minimal && rustup default "$RUST"
      - run: packages/set-repository "$REPOSITORY_URL"
      - run: packages/publish-crates
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
