name: Release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      image: debian:13
      options: --privileged --init  # the tests use network namespaces and loop devices
    timeout-minutes: 90
    steps:
      - run: apt-get update && apt-get upgrade -y && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: The tag has the project's version, and the changelog its date
        run: |
          grep -F "project(holdfast VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
          grep -E "^## ${GITHUB_REF_NAME#v}, [0-9]{4}-" CHANGELOG.md
      - run: apt-get install -y --no-install-recommends bzip2 curl
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: make release  # installs the pinned toolchains
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: dist
          path: dist
      - run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
