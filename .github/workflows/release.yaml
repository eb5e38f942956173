# Publishes a release from a tag. docs/reference/releasing.md lists the repository settings that it reads.
name: Release

on:
  push: {tags: ["v*", "!v*.dev*"]}

permissions: {}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions: {contents: write, packages: write}
    env:
      REGISTRY: ${{ vars.REGISTRY || 'ghcr.io' }}
      OWNER: ${{ vars.REGISTRY_OWNER || github.repository_owner }}
      SOURCE: ${{ github.server_url }}/${{ github.repository }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      - uses: azure/setup-helm@v4
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3

      - name: Install antctl
        run: |
          pip install --require-hashes -r deploy/image/requirements.txt
          pip install --no-deps --no-build-isolation .

      - name: Build the wheel, the manifest and the charts
        id: files
        run: tools/release "$GITHUB_REF_NAME" "$REGISTRY/${OWNER,,}/antrea-py" "$SOURCE/blob/$GITHUB_REF_NAME/docs" dist

      - uses: docker/login-action@v3
        with:
          registry: ${{ env.REGISTRY }}
          username: ${{ vars.REGISTRY_USERNAME || github.actor }}
          # The workflow's own token goes only to GitHub's registry.
          password: ${{ secrets.REGISTRY_PASSWORD || (env.REGISTRY == 'ghcr.io' && github.token) || '' }}

      - name: Build and push the image, with its SBOM
        run: |
          image="$REGISTRY/${OWNER,,}/antrea-py:${GITHUB_REF_NAME#v}"
          docker buildx build --platform linux/amd64,linux/arm64 --sbom=true --push --tag "$image" \
            --label "org.opencontainers.image.source=$SOURCE" --label "org.opencontainers.image.revision=$GITHUB_SHA" .
          for arch in amd64 arm64; do
            docker run --rm --pull always --platform "linux/$arch" "$image" python3 -c 'import agent.main, controller.main'
            docker buildx imagetools inspect "$image" --format "{{ json (index .SBOM \"linux/$arch\").SPDX }}" \
              >"dist/antrea-py-$arch.spdx.json"
          done

      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd dist && sha256sum -- *) >SHA256SUMS
          gh release create "$GITHUB_REF_NAME" dist/* SHA256SUMS --verify-tag \
            --notes "Read [the changelog]($SOURCE/blob/$GITHUB_REF_NAME/CHANGELOG.md) before you upgrade."

  build-site:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {contents: read}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - uses: actions/setup-python@v6
        with: {python-version: "3.11"}
      - run: PYTHON=python make docs
      - uses: actions/upload-pages-artifact@v5
        with: {path: build/site}

  publish-site:
    needs: [release, build-site]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {pages: write, id-token: write}
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
