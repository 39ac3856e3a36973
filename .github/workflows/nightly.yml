name: Long tests
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        # All parts of tools/run-tests.
        # test/packages/release_test.py compares the lists.
        part: [optimized, optimized-core, tsan, lint,
               e2e, etcd-releases, chaos, hostile, honest, clients, failover, console, packages, install, release, kubeadm, backup, helm, benchmarks,
               endurance, mutants, seeds, asan, tsan-unit, coverage, demo-debian-12, test-debian-12, demo-debian-13, test-debian-13,
               build-debian-13, model, upgrade, hosts, systemd, docker, kubelet, guides, soak]
    runs-on: ubuntu-24.04
    container:
      image: debian:12
      options: --privileged --init  # the tests use network namespaces and loop devices
    timeout-minutes: 180
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends ca-certificates git make
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get install -y --no-install-recommends bzip2 curl
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: tools/toolchains install g++ cmake python3 go java mvn node >>"$GITHUB_PATH"
      - run: make test-long ${{ matrix.part }}
  libraries:  # fails when the latest release needs a rebuild; see SECURITY.md
    runs-on: ubuntu-24.04
    container: debian:13
    timeout-minutes: 15
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends bzip2 ca-certificates curl gh git
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: tools/toolchains install python3 >>"$GITHUB_PATH"
      - run: |
          tag=$(gh release list --json tagName,isLatest --jq '.[] | select(.isLatest) | .tagName')
          if [ -z "$tag" ]; then echo "::warning::There is no published release to check."; exit 0; fi
          gh release download "$tag" --pattern '*.spdx.json' --dir published
          tools/check-libraries published/*.spdx.json
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
