# Publishes a release when a tag such as v0.2.0 is pushed. A manual run builds and tests it without publishing.
name: release
on:
  push: { tags: ["v*"] }
  workflow_dispatch:
permissions: { contents: read }
jobs:
  dist:
    strategy:
      matrix: { os: [ubuntu-24.04, ubuntu-24.04-arm] }
    runs-on: ${{ matrix.os }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo xtask dist --repository "ghcr.io/${GITHUB_REPOSITORY,,}" --output dist
      - uses: actions/upload-artifact@v7
        with: { name: "${{ matrix.os }}", path: dist }
  macos:
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      # The runner has memory for two compilers.
      - run: cargo build --locked --profile shipped --package klamm --jobs 2
      - name: Pack the same files as `cargo xtask dist`
        run: |
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          archive=klamm-$version-darwin-arm64.tar.gz
          cp target/shipped/klamm klamm
          ln -s klamm kubectl-klamm
          ./klamm --version
          mkdir dist
          COPYFILE_DISABLE=1 tar -czf "dist/$archive" klamm LICENSE NOTICE manifests/laptop.yaml manifests/rewind.yaml kubectl-klamm
          (cd dist && shasum -a 256 "$archive" > SHA256SUMS)
      - uses: actions/upload-artifact@v7
        with: { name: macos, path: dist }
  quick-start:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - uses: helm/kind-action@v1
        with: { version: v0.34.0, kubectl_version: v1.38.0 }
      - run: scripts/demo.sh
  publish:
    if: github.ref_type == 'tag'
    needs: [dist, macos, quick-start]
    runs-on: ubuntu-24.04
    permissions: { contents: write, packages: write }
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v8
        with: { path: parts }
      - name: Merge the architectures
        run: |
          mkdir dist
          for part in parts/*; do cp "$part"/* dist; done
          sort --unique parts/*/SHA256SUMS > dist/SHA256SUMS
          (cd dist && sha256sum --check SHA256SUMS)
      - name: Push the image and the charts
        run: |
          repository=ghcr.io/${GITHUB_REPOSITORY,,}
          image=$repository:${GITHUB_REF_NAME#v}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          helm registry login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          for arch in amd64 arm64; do
            zstd --decompress --stdout dist/*-"$arch".image.tar.zst > image.tar
            skopeo copy --dest-compress-format zstd --dest-compress-level 19 oci-archive:image.tar "docker://$image-$arch"
          done
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
          for chart in dist/*.tgz; do helm push "$chart" "oci://$repository/charts"; done
      - run: gh release create "$GITHUB_REF_NAME" dist/* --repo "$GITHUB_REPOSITORY" --verify-tag --generate-notes
